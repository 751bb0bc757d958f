# Where pods find their certificates if the Secrets hold bundles of `lockd auth new`.
apiVersion: v1
kind: ConfigMap
metadata:
  name: lockd-server-tls
data:
  LOCKD_BUNDLE: /tls/server.pem
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: lockd-client-tls
data:
  LOCKD_CLIENT_BUNDLE: /tls/client.pem
