# An idle pod with the backups, PostgreSQL's tools and the CLI, for use while the service is
# stopped. Scale it back to zero afterwards: it holds the volume that the nightly backup needs.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: order-service-maintenance
spec:
  replicas: 0
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: order-service-maintenance
  template:
    metadata:
      labels:
        app.kubernetes.io/name: order-service-maintenance
    spec:
      automountServiceAccountToken: false
      # As process 1, `sleep` ignores SIGTERM.
      terminationGracePeriodSeconds: 1
      securityContext:
        runAsNonRoot: true
        # The owner of the backups.
        runAsUser: 999
        fsGroup: 999
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: postgres
          image: postgres
          command: [sleep, infinity]
          envFrom:
            - secretRef:
                name: order-service-backup
          volumeMounts:
            - name: backups
              mountPath: /backups
            - name: database-ca
              mountPath: /etc/database-ca
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
        - name: cli
          image: order-service
          command: [sleep, infinity]
          envFrom:
            - configMapRef:
                name: order-service
            - secretRef:
                name: order-service
          volumeMounts:
            - name: database-ca
              mountPath: /etc/database-ca
          securityContext:
            runAsUser: 10001
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      volumes:
        - name: backups
          persistentVolumeClaim:
            claimName: order-service-backups
        - name: database-ca
          configMap:
            name: order-service-database-ca
            optional: true
