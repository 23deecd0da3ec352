# The base, with delivery in pods of its own. The image and the settings stay in the base.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

resources:
  - ../base
  - relay.yaml

configMapGenerator:
  - name: order-service
    behavior: merge
    literals:
      # Only `serve` reads it.
      - ORDERS_RELAY=false

# The relay gets the API's image, and its init container that migrates.
replacements:
  - source:
      kind: Deployment
      name: order-service
      fieldPath: spec.template.spec.containers.0.image
    targets:
      - select:
          name: order-service-relay
        fieldPaths: [spec.template.spec.containers.0.image]
  - source:
      kind: Deployment
      name: order-service
      fieldPath: spec.template.spec.initContainers
    targets:
      - select:
          name: order-service-relay
        fieldPaths: [spec.template.spec.initContainers]
        options:
          create: true
