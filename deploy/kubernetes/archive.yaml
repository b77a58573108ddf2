# The archiver. Enter the bucket and its region, create the secret braid-archive, and enable this file in kustomization.yaml.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: braid-archive
spec:
  # An archive has one writer, so the old pod must exit before the new one starts.
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels: { app: braid-archive }
  template:
    metadata:
      labels: { app: braid-archive }
    spec:
      # Their variables would begin with BRAID_, like settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      # By default, a pod stays on a dead node for 300 s. If the old pod still runs, the new one takes the archive over.
      tolerations:
        - { key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 10 }
        - { key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 10 }
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: archive
          image: braid
          args: [archive, run, "s3://BUCKET/braid", --keep, 7d, --base-every, 24h, --supervised]
          envFrom:
            - configMapRef: { name: braid-settings }
          env:
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: MEMBER, value: "braid-pd.$(NAMESPACE).svc:2379" }
            - { name: BRAID_PD, value: "braid-pd-0.$(MEMBER),braid-pd-1.$(MEMBER),braid-pd-2.$(MEMBER)" }
            - { name: BRAID_KEY_FILE, value: /etc/braid/archive/backup.key }
            - { name: AWS_SHARED_CREDENTIALS_FILE, value: /etc/braid/archive/credentials }
            - { name: AWS_REGION, value: us-east-1 }
            # For a server other than Amazon S3:
            # - { name: AWS_ENDPOINT_URL, value: "https://s3.example.com" }
          resources:
            requests: { cpu: 250m, memory: 512Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: tmp, mountPath: /tmp }
            - { name: tls, mountPath: /etc/braid/tls, readOnly: true }
            - { name: secrets, mountPath: /etc/braid/archive, readOnly: true }
      volumes:
        - { name: tmp, emptyDir: {} }
        - { name: tls, secret: { secretName: braid-tls, optional: true } }
        - { name: secrets, secret: { secretName: braid-archive } }
