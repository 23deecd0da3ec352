# The script as a ConfigMap, for ../kubernetes/base/backup.yaml.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

configMapGenerator:
  - name: order-service-backup-script
    files: [backup.sh]
