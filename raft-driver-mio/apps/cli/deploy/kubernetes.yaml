# Three members. docs/reference/packages.md shows how to create the image and the secret.
apiVersion: v1
kind: Service
metadata:
  name: raft-peers
spec:
  clusterIP: None
  # Peers must be able to resolve a member before it can become ready.
  publishNotReadyAddresses: true
  selector: {app: raft}
  ports:
    - {name: peers, port: 7400, protocol: UDP}
    - {name: tcp-peers, port: 7400, protocol: TCP}
---
# For clients. Any ready member accepts any command.
apiVersion: v1
kind: Service
metadata:
  name: raft
spec:
  selector: {app: raft}
  ports:
    - {name: kv, port: 6379}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: raft
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: raft}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raft
spec:
  serviceName: raft-peers
  # From 3 to 5. The voters follow this number: see docs/reference/scaling.md.
  replicas: 3
  # Bootstrap needs all members at once. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  # A restarted pod needs a few seconds to find the other pods that have new addresses.
  minReadySeconds: 5
  selector:
    matchLabels: {app: raft}
  template:
    metadata:
      labels: {app: raft}
    spec:
      automountServiceAccountToken: false
      # Service links would add variables such as RAFT_PORT.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        # This requires a Kubernetes node for each replica, because two members on one node would fail together.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: raft}
      containers:
        - name: raft
          # Replace this with the name under which you pushed the image.
          image: raft
          imagePullPolicy: IfNotPresent
          args: [node, --auto, --auto-scale, 30s]
          env:
            # The bootstrap nodes. Each member derives its id and address from the name of its pod, also if it is not listed.
            - name: RAFT_PEER
              value: 0=raft-0.raft-peers:7400,1=raft-1.raft-peers:7400,2=raft-2.raft-peers:7400
            - {name: RAFT_LISTEN, value: "0.0.0.0:7400"}
            - {name: RAFT_KEY_FILE, value: /etc/raft/key}
            - {name: RAFT_KV, value: "0.0.0.0:6379"}
            - {name: RAFT_KV_PASSWORD_FILE, value: /etc/raft/password}
            - {name: RAFT_HTTP, value: "0.0.0.0:7401"}
            - {name: RAFT_HTTP_PUBLIC, value: "true"}
          ports:
            - {name: peers, containerPort: 7400, protocol: UDP}
            - {name: tcp-peers, containerPort: 7400, protocol: TCP}
            - {name: http, containerPort: 7401}
            - {name: kv, containerPort: 6379}
          # A large state takes a while to load.
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: http}
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          resources:
            # This holds a store of 1 GiB. With a lower limit, the store accepts less.
            requests: {cpu: 100m, memory: 2816Mi}
            limits: {memory: 2816Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: state, mountPath: /var/lib/raft}
            - {name: secrets, mountPath: /etc/raft, readOnly: true}
      volumes:
        - name: secrets
          secret: {secretName: raft, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
