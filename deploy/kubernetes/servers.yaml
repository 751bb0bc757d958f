apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lockd
spec:
  serviceName: lockd
  replicas: 2
  # Either server must be able to start while the other cannot.
  podManagementPolicy: Parallel
  # Lets every node learn the route to a new pod before an update stops the other one.
  minReadySeconds: 10
  selector:
    matchLabels: { app.kubernetes.io/name: lockd }
  template:
    metadata:
      labels:
        app.kubernetes.io/name: lockd
        # For a workload identity on Azure; other clusters ignore it.
        azure.workload.identity/use: "true"
    spec:
      serviceAccountName: lockd
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app.kubernetes.io/name: lockd }
      containers:
        - name: lockd
          image: lockd
          args: [serve]
          envFrom:
            - configMapRef: { name: lockd-settings }
            - configMapRef: { name: lockd-server-tls }
            - secretRef: { name: lockd-bucket, optional: true }
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: LOCKD_SELF, value: "https://$(POD).$(NAMESPACE).svc:9341" }
            # The standby forwards calls, and so passes the readiness probe.
            - { name: LOCKD_HA, value: concurrent }
            - { name: LOCKD_LISTEN, value: ":9341" }
            - { name: LOCKD_METRICS_LISTEN, value: ":9464" }
            - { name: LOCKD_CONFIG_DIR, value: /tmp/config }
            - { name: LOCKD_CACHE_DIR, value: /tmp/cache }
          ports:
            - { name: https, containerPort: 9341 }
            - { name: metrics, containerPort: 9464 }
          # A new pod reads the whole store before it listens.
          startupProbe:
            httpGet: { port: metrics, path: /healthz }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { port: metrics, path: /healthz }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { port: metrics, path: "/readyz?serving=1" }
            periodSeconds: 2
            timeoutSeconds: 2
          # Keeps serving until the Service "lockd" sends no new connections here.
          lifecycle:
            preStop:
              exec: { command: [sleep, "5"] }
          resources:
            requests: { cpu: 250m, memory: 512Mi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          # No subPath: Kubernetes would never update the files.
          volumeMounts:
            - { name: tls, mountPath: /tls, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: tls
          projected:
            defaultMode: 0440
            sources:
              - secret: { name: lockd-server }
              - secret: { name: lockd-storage-key, optional: true }
        - { name: tmp, emptyDir: {} }
---
# Give it an identity of your cloud to do without the Secret lockd-bucket; see README.md.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: lockd
  # annotations:
  #   eks.amazonaws.com/role-arn: arn:aws:iam::123456789012:role/lockd
  #   azure.workload.identity/client-id: 00000000-0000-0000-0000-000000000000
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: lockd
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: { app.kubernetes.io/name: lockd }
---
# One address for both servers, for clients that take only one.
apiVersion: v1
kind: Service
metadata:
  name: lockd
spec:
  selector: { app.kubernetes.io/name: lockd }
  ports: [{ name: https, port: 9341, targetPort: https }]
---
# An address for each server that outlasts its pod. With a headless Service, DNS caches could name
# a replaced pod for as long as a lease lasts.
apiVersion: v1
kind: Service
metadata:
  name: lockd-0
spec:
  selector: { statefulset.kubernetes.io/pod-name: lockd-0 }
  publishNotReadyAddresses: true
  ports: [{ name: https, port: 9341, targetPort: https }]
---
apiVersion: v1
kind: Service
metadata:
  name: lockd-1
spec:
  selector: { statefulset.kubernetes.io/pod-name: lockd-1 }
  publishNotReadyAddresses: true
  ports: [{ name: https, port: 9341, targetPort: https }]
