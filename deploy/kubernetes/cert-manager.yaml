# In place of bundles.yaml: cert-manager makes the Secrets, and renews them.
apiVersion: v1
kind: ConfigMap
metadata:
  name: lockd-server-tls
data:
  LOCKD_TLS_CERT: /tls/tls.crt
  LOCKD_TLS_KEY: /tls/tls.key
  LOCKD_TLS_CA: /tls/ca.crt
  LOCKD_STORAGE_KEY_FILE: /tls/storage.key
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: lockd-client-tls
data:
  LOCKD_CLIENT_TLS_CERT: /tls/tls.crt
  LOCKD_CLIENT_TLS_KEY: /tls/tls.key
  LOCKD_CLIENT_TLS_CA: /tls/ca.crt
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: lockd-self-signed
spec:
  selfSigned: {}
---
# A CA for lockd alone, because whoever can get a certificate from it chooses their own rights.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: lockd-ca
spec:
  secretName: lockd-ca
  issuerRef: { name: lockd-self-signed }
  isCA: true
  commonName: lockd-ca
  duration: 87600h
  # With a new key, the renewed CA would not accept the certificates that are in use.
  privateKey: { algorithm: ECDSA, rotationPolicy: Never }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: lockd
spec:
  ca: { secretName: lockd-ca }
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: lockd-server
spec:
  secretName: lockd-server
  issuerRef: { name: lockd }
  commonName: lockd-server
  dnsNames: [lockd, lockd.lockd.svc]
  uris: ["spiffe://lockd/server/lockd", "lockd://ns/ALL?perm=rw"]
  # The standby is a client of the owner.
  usages: [digital signature, server auth, client auth]
  privateKey: { algorithm: ECDSA, rotationPolicy: Always }
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: lockd-backup
spec:
  secretName: lockd-backup
  issuerRef: { name: lockd }
  commonName: backup
  uris: ["spiffe://lockd/sdk/backup", "lockd://ns/ALL?perm=r"]
  usages: [digital signature, client auth]
  privateKey: { algorithm: ECDSA, rotationPolicy: Always }
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: lockd-report
spec:
  secretName: lockd-report
  issuerRef: { name: lockd }
  commonName: report
  uris: ["spiffe://lockd/sdk/report", "lockd://ns/default?perm=rw"]
  usages: [digital signature, client auth]
  privateKey: { algorithm: ECDSA, rotationPolicy: Always }
