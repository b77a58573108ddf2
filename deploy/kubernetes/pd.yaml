# The placement service: three members on three nodes.
apiVersion: v1
kind: Service
metadata:
  name: braid-pd
spec:
  clusterIP: None
  # Processes have to find each other in order to become ready, and while they hand over.
  publishNotReadyAddresses: true
  selector: { app: braid-pd }
  ports:
    - { name: grpc, port: 2379 }
    # For TiKV's transactional clients. A member on port 2379 opens it by default.
    - { name: txn, port: 2381 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: braid-pd
spec:
  maxUnavailable: 1
  # Otherwise pods that never become ready could block the drain of their nodes.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: { app: braid-pd }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: braid-pd
spec:
  serviceName: braid-pd
  replicas: 3
  # A majority has to start together.
  podManagementPolicy: Parallel
  # A rollout ignores disruption budgets and other StatefulSets, so ../restart.sh restarts the pods instead.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: { app: braid-pd }
  template:
    metadata:
      labels: { app: braid-pd }
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "20180" }
    spec:
      # Their variables would begin with BRAID_, like settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: braid-pd }
      containers:
        - name: pd
          image: braid
          args:
            - pd
            - --addr=0.0.0.0:2379
            - --advertise-addr=$(POD).braid-pd.$(NAMESPACE).svc:2379
            - --status-addr=0.0.0.0:20180
            - --data-dir=/var/lib/braid/pd
            - --name=$(POD)
            - --dashboard-addr=0.0.0.0:2390
            - --initial-cluster=braid-pd-0=braid-pd-0.$(MEMBER),braid-pd-1=braid-pd-1.$(MEMBER),braid-pd-2=braid-pd-2.$(MEMBER)
          envFrom:
            - configMapRef: { name: braid-settings }
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: MEMBER, value: "braid-pd.$(NAMESPACE).svc:2379" }
            - { name: BRAID_PD, value: "braid-pd-0.$(MEMBER),braid-pd-1.$(MEMBER),braid-pd-2.$(MEMBER)" }
          ports:
            - { name: grpc, containerPort: 2379 }
            - { name: txn, containerPort: 2381 }
            - { name: status, containerPort: 20180 }
            - { name: dashboard, containerPort: 2390 }
          startupProbe: { httpGet: { path: /livez, port: status }, periodSeconds: 5, failureThreshold: 120 }
          livenessProbe: { httpGet: { path: /livez, port: status }, timeoutSeconds: 5, failureThreshold: 6 }
          readinessProbe: { httpGet: { path: /readyz, port: status }, timeoutSeconds: 5, periodSeconds: 5 }
          # No limit of CPU: a throttled leader loses its lead.
          resources:
            requests: { cpu: 500m, memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/braid }
            - { name: tmp, mountPath: /tmp }
            - { name: tls, mountPath: /etc/braid/tls, readOnly: true }
      volumes:
        - { name: tmp, emptyDir: {} }
        - { name: tls, secret: { secretName: braid-tls, optional: true } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
