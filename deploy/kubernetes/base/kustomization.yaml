# See docs/deployment.md#kubernetes.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

resources:
  - deployment.yaml
  - service.yaml
  - disruption-budget.yaml
  - maintenance.yaml
  - backup.yaml
  - ../../backup

images:
  - name: order-service
    newName: registry.example/order-service
    newTag: 1.2.0
  # For backup and restore. Use your server's major version.
  - name: postgres
    newName: docker.io/library/postgres
    newTag: "17"

# See .env.example for all settings. Changing one restarts the pods.
configMapGenerator:
  - name: order-service
    literals:
      - ORDERS_LOG=json
      # The init container runs the migrations.
      - ORDERS_MIGRATE=false
      # Each pod opens up to five extra connections. Keep the total below max_connections.
      - ORDERS_POOL_SIZE=10
