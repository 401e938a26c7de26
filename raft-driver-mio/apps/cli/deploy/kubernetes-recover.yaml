# Runs `raft recover` on the volume of a stopped pod. docs/reference/recovery.md has the procedure, which fills in the pod's number.
apiVersion: v1
kind: Pod
metadata:
  name: recover-raft
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: raft
      # Replace this as in kubernetes.yaml.
      image: raft
      imagePullPolicy: IfNotPresent
      args: [recover, --yes]
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: state, mountPath: /var/lib/raft}
  volumes:
    - name: state
      persistentVolumeClaim: {claimName: state-raft-SURVIVOR}
