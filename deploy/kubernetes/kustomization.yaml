apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: braid
resources:
  - pd.yaml
  - store.yaml
  - network.yaml
  # With a bucket and the secret braid-archive:
  # - archive.yaml
images:
  # Where you have pushed the image of ../Dockerfile.
  - { name: braid, newName: registry.invalid/braid, newTag: 0.16.0 }
configMapGenerator:
  # Settings of both roles, as "braid config default" names their variables. Run ../restart.sh after you apply a change.
  - name: braid-settings
    literals:
      - BRAID_LOG__LEVEL=info
      # Without TLS, every pod that network.yaml admits has full access. Remove this line when you add TLS.
      - BRAID_INSECURE=true
      # With the secret braid-tls, before the first start:
      # - BRAID_TLS_CA=/etc/braid/tls/ca.crt
      # - BRAID_TLS_CERT=/etc/braid/tls/tls.crt
      # - BRAID_TLS_KEY=/etc/braid/tls/tls.key
