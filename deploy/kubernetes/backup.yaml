apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: lockd-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 10Gi }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: lockd-backup
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 21600
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 1000
            runAsGroup: 1000
            fsGroup: 1000
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: backup
              image: lockd
              workingDir: /backups
              command: [tini, -g, --, sh, -ec]
              args:
                - |
                  lockd backup "lockd-$(date +%F).backup" --force --fail-if-empty
                  find . -maxdepth 1 -name 'lockd-*.backup' -mtime +14 -delete
              envFrom:
                - configMapRef: { name: lockd-client-tls }
              env:
                - { name: LOCKD_CLIENT_SERVER, value: "lockd-0,lockd-1" }
                - { name: LOCKD_CACHE_DIR, value: /tmp/cache }
              securityContext:
                readOnlyRootFilesystem: true
                allowPrivilegeEscalation: false
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: tls, mountPath: /tls, readOnly: true }
                - { name: tmp, mountPath: /tmp }
                - { name: backups, mountPath: /backups }
          volumes:
            - { name: tls, secret: { secretName: lockd-backup, defaultMode: 0440 } }
            - { name: tmp, emptyDir: {} }
            - { name: backups, persistentVolumeClaim: { claimName: lockd-backups } }
---
# Never runs by itself: a template for `kubectl create job --from`. It fills only an empty store.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: lockd-restore
spec:
  suspend: true
  schedule: "@yearly"
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        metadata:
          labels: { azure.workload.identity/use: "true" }
        spec:
          restartPolicy: Never
          serviceAccountName: lockd
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 1000
            runAsGroup: 1000
            fsGroup: 1000
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: restore
              image: lockd
              workingDir: /backups
              command: [tini, -g, --, sh, -ec]
              args:
                - |
                  newest=$(ls lockd-*.backup | tail -n 1)
                  lockd restore "${BACKUP:-$newest}"
              envFrom:
                - configMapRef: { name: lockd-settings }
                - configMapRef: { name: lockd-server-tls }
                - secretRef: { name: lockd-bucket, optional: true }
              env:
                - { name: LOCKD_CACHE_DIR, value: /tmp/cache }
              securityContext:
                readOnlyRootFilesystem: true
                allowPrivilegeEscalation: false
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: tls, mountPath: /tls, readOnly: true }
                - { name: tmp, mountPath: /tmp }
                - { name: backups, mountPath: /backups }
          volumes:
            - name: tls
              projected:
                defaultMode: 0440
                sources:
                  - secret: { name: lockd-server }
                  - secret: { name: lockd-storage-key, optional: true }
            - { name: tmp, emptyDir: {} }
            - { name: backups, persistentVolumeClaim: { claimName: lockd-backups } }
