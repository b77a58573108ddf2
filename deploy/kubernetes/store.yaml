# Stores, one on a node. Drain the last one before you lower the number.
apiVersion: v1
kind: Service
metadata:
  name: braid-store
spec:
  clusterIP: None
  # Processes have to find each other in order to become ready, and while they hand over.
  publishNotReadyAddresses: true
  selector: { app: braid-store }
  ports:
    - { name: grpc, port: 20160 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: braid-store
spec:
  maxUnavailable: 1
  # Otherwise pods that never become ready could block the drain of their nodes.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: { app: braid-store }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: braid-store
spec:
  serviceName: braid-store
  replicas: 3
  # A majority has to start together.
  podManagementPolicy: Parallel
  # A rollout ignores disruption budgets and other StatefulSets, so ../restart.sh restarts the pods instead.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: { app: braid-store }
  template:
    metadata:
      labels: { app: braid-store }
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
                matchLabels: { app: braid-store }
      containers:
        - name: store
          image: braid
          args:
            - server
            - --addr=0.0.0.0:20160
            - --advertise-addr=$(POD).braid-store.$(NAMESPACE).svc:20160
            - --status-addr=0.0.0.0:20180
            # Even without TLS, Prometheus must not see the keys in /regions.
            - --set=server.status-probes-only=true
            # DNS may remember for 30 s that a new PD pod had no name yet.
            - --set=server.start-timeout=3m
            - --data-dir=/var/lib/braid/store
            - --labels=name=$(POD),host=$(NODE)
          envFrom:
            - configMapRef: { name: braid-settings }
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: MEMBER, value: "braid-pd.$(NAMESPACE).svc:2379" }
            - { name: BRAID_PD, value: "braid-pd-0.$(MEMBER),braid-pd-1.$(MEMBER),braid-pd-2.$(MEMBER)" }
            - { name: NODE, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
          ports:
            - { name: grpc, containerPort: 20160 }
            - { name: status, containerPort: 20180 }
          startupProbe: { httpGet: { path: /livez, port: status }, periodSeconds: 5, failureThreshold: 120 }
          livenessProbe: { httpGet: { path: /livez, port: status }, timeoutSeconds: 5, failureThreshold: 6 }
          readinessProbe: { httpGet: { path: /readyz, port: status }, timeoutSeconds: 5, periodSeconds: 5 }
          # No limit of CPU: a throttled leader loses its lead.
          resources:
            requests: { cpu: 1000m, memory: 4Gi }
            limits: { memory: 4Gi }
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
          requests: { storage: 100Gi }
