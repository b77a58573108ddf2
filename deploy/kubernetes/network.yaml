# Without TLS, every pod that reaches a gRPC port has full access. The network plugin must enforce this policy.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: braid
spec:
  podSelector:
    matchExpressions:
      - { key: app, operator: In, values: [braid-pd, braid-store] }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels: { braid-client: "true" }
    # Prometheus needs only the status port, which serves probes and metrics.
    - from:
        - namespaceSelector:
            matchLabels: { braid-monitor: "true" }
      ports:
        - { port: 20180 }
