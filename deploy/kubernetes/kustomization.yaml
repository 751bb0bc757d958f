apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: lockd

resources:
  - bundles.yaml # or cert-manager.yaml
  - servers.yaml
  - backup.yaml
  - locked-job.yaml

images:
  - name: lockd
    newName: registry.example.org/lockd
    newTag: "1"

replicas:
  - name: lockd
    count: 2

# A change here replaces the servers one after the other. Every flag of `lockd serve` has a variable.
configMapGenerator:
  - name: lockd-settings
    literals:
      - LOCKD_STORE=aws://my-bucket/lockd
      - AWS_REGION=eu-north-1
