# A pod with the volume of mosaik-0, in which `mosaik restore` runs while the StatefulSet has no pods; see
# docs/operations/deploying-a-service.md. Keep its image and user the same as in mosaik.yaml.

apiVersion: v1
kind: Pod
metadata:
  # Without the label `app: mosaik`, which would make it a seed.
  name: mosaik-restore
spec:
  restartPolicy: Never
  # As process 1, `sleep` ignores SIGTERM.
  terminationGracePeriodSeconds: 1
  enableServiceLinks: false
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 4400
    runAsGroup: 4400
    fsGroup: 4400
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: mosaik
      image: registry.example/mosaik:1
      command: [sleep, infinity]
      resources:
        requests:
          cpu: 250m
          memory: 512Mi
        limits:
          memory: 512Mi
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - name: data
          mountPath: /var/lib/mosaik
        - name: tmp
          mountPath: /tmp
  volumes:
    - name: data
      persistentVolumeClaim:
        claimName: data-mosaik-0
    - name: tmp
      emptyDir: {}
