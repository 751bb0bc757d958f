# An example. concurrencyPolicy alone does not cover a Job that was made by hand, another cluster,
# or a pod that still runs on a node that the cluster has lost.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: report
spec:
  schedule: "0 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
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
            - name: report
              # Your own image, built FROM that of lockd.
              image: lockd
              # If another run holds the key, this one ends at once, as a success.
              args: [run, report, --no-wait, -E, "0", --limit, 50m, --, sh, -ec, "lockd mutate /runs++"]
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
          volumes:
            - { name: tls, secret: { secretName: lockd-report, defaultMode: 0440 } }
            - { name: tmp, emptyDir: {} }
