# `mosaik serve` with three durable members; see docs/operations/deploying-a-service.md.
# It has the settings of docs/operations/checklist.md.

# The key `network.secret` is added separately, so that this file holds no secret and applying it
# again keeps the value. The pods wait until the key exists.
apiVersion: v1
kind: Secret
metadata:
  name: mosaik
---
# Gives each pod a name such as `mosaik-0.mosaik`. The first three are the seeds of all pods and clients.
apiVersion: v1
kind: Service
metadata:
  name: mosaik
  labels:
    app: mosaik
spec:
  clusterIP: None
  # A pod needs a quorum to become ready, so it has to find the others first.
  publishNotReadyAddresses: true
  selector:
    app: mosaik
  ports:
    - name: quic
      port: 4400
      protocol: UDP
    - name: tcp
      port: 4400
    - name: metrics
      port: 9400
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: mosaik
spec:
  serviceName: mosaik
  # Scale by editing this number. `kubectl scale` lasts only until the next `kubectl apply`.
  replicas: 3
  # The default starts the second pod once the first is ready, which it cannot be alone.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: mosaik
  template:
    metadata:
      labels:
        app: mosaik
    spec:
      # After SIGTERM, the node hands over leadership and finishes its calls.
      terminationGracePeriodSeconds: 30
      # Other Services would add variables such as MOSAIK_PORT=tcp://10.96.0.7:4400.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 4400
        runAsGroup: 4400
        # Makes a new volume writable and the secret readable.
        fsGroup: 4400
        # The default would make the node's private key readable by the group at every start.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: mosaik
      affinity:
        # A preference, so that a cluster of one node works. In production, require it.
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app: mosaik
      containers:
        - name: mosaik
          # Built from deploy/Containerfile.
          image: registry.example/mosaik:1
          # No shell in between, so that the service receives SIGTERM.
          command: [mosaik, serve, /var/lib/mosaik]
          # The CLI reads the same variables, so `kubectl exec mosaik-0 -- mosaik ls` needs no options.
          env:
            # Each pod by its own name, because the name of the Service hides those that do not run.
            # The first start needs all three. Keep the list when you add pods.
            - name: MOSAIK_BOOTSTRAP
              value: mosaik-0.mosaik,mosaik-1.mosaik,mosaik-2.mosaik
            # The voters are spread over the zones. Kubernetes copies this label from the node if its
            # feature PodTopologyLabelsAdmission is on. Otherwise the pod has no failure domain; use
            # `spec.nodeName` then, to spread the voters over the nodes.
            - name: MOSAIK_FAILURE_DOMAIN
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: MOSAIK_SECRET_FILE
              value: /etc/mosaik/network.secret
            - name: MOSAIK_STRICT
              value: "on"
            - name: MOSAIK_PORT_MAPPING
              value: "off"
            - name: MOSAIK_METRICS
              value: 0.0.0.0:9400
            # Lets `mosaik top` and `mosaik why` in any pod with the secret see all members by name.
            - name: MOSAIK_INSPECTION
              value: anybody
            - name: MOSAIK_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
          ports:
            - name: quic
              containerPort: 4400
              protocol: UDP
            # For bulk data, and for `kubectl port-forward`, which forwards only TCP.
            - name: tcp
              containerPort: 4400
            - name: metrics
              containerPort: 9400
          # Passes without a quorum and while the data loads, because a restart helps in neither case.
          livenessProbe:
            httpGet:
              path: /health
              port: metrics
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Passes once the member has caught up. Rolling updates and evictions wait for it.
          readinessProbe:
            httpGet:
              path: /ready
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 2
            # A member with a new volume needs a few more seconds to take over its vote.
            successThreshold: 3
            # An election makes all members unready for a moment.
            failureThreshold: 3
          # For about 150 MB of keys and values; see docs/operations/sizing.md. A member reads this limit
          # from its cgroup, and refuses new data before it is reached.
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
            # The whole directory: with `subPath`, a rotated secret would not reach the pod.
            - name: secret
              mountPath: /etc/mosaik
              readOnly: true
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: secret
          secret:
            secretName: mosaik
            defaultMode: 288 # 0440
            items:
              - key: network.secret
                path: network.secret
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 1Gi
---
# A drain evicts a pod only while all others are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: mosaik
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: mosaik
