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
    newTag: 0.5.0
  # For backup and restore. Use your server's major version.
  - name: postgres
    newName: docker.io/library/postgres
    newTag: "17"

# The settings of .env.example. A change restarts the pods.
configMapGenerator:
  - name: order-service
    literals:
      - ORDERS_LOG=json
      # The init container migrates.
      - ORDERS_MIGRATE=false
      # Each pod opens five more. Keep the total below the database's max_connections.
      - ORDERS_POOL_SIZE=10
