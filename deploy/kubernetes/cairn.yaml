# Three nodes of Cairn that form one cluster by themselves. README.md beside this file says how to use it, and how to grow.

# Where nodes find each other: cairn-0.cairn-nodes and so on. Also those that are not ready, or none would ever be.
apiVersion: v1
kind: Service
metadata:
  name: cairn-nodes
  labels: { app.kubernetes.io/name: cairn }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: cairn }
  ports:
    - { name: sql, port: 15432 }
    - { name: rpc, port: 15433 }
    - { name: http, port: 15434 }
---
# Where clients connect: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: cairn
  labels: { app.kubernetes.io/name: cairn }
spec:
  selector: { app.kubernetes.io/name: cairn }
  ports:
    - { name: sql, port: 15432, targetPort: sql }
    - { name: http, port: 15434, targetPort: http }
---
# A second barrier, in front of TLS and passwords. It holds only where the cluster's network enforces such policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: cairn
  labels: { app.kubernetes.io/name: cairn }
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: cairn }
  policyTypes: [Ingress]
  ingress:
    - from: # each other
        - podSelector:
            matchLabels: { app.kubernetes.io/name: cairn }
    - from: # pods of this namespace with the label cairn-client=true
        - podSelector:
            matchLabels: { cairn-client: "true" }
      ports:
        - { port: sql }
    - from: # and those with cairn-monitor=true, for the metrics and the console
        - podSelector:
            matchLabels: { cairn-monitor: "true" }
      ports:
        - { port: http }
---
# Every range has three replicas and needs two: nodes may be taken away one at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: cairn
  labels: { app.kubernetes.io/name: cairn }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: cairn }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: cairn
  labels: { app.kubernetes.io/name: cairn }
spec:
  serviceName: cairn-nodes
  replicas: 3 # and so many in --join and --expect
  podManagementPolicy: Parallel # the first is ready only when all are there
  minReadySeconds: 10 # in a rolling restart: time for leaders to move back before the next pod is stopped
  selector:
    matchLabels: { app.kubernetes.io/name: cairn }
  template:
    metadata:
      labels: { app.kubernetes.io/name: cairn }
    spec:
      # At most 310 s of preStop, then at most 30 s until the process ends by itself.
      terminationGracePeriodSeconds: 345
      enableServiceLinks: false # variables named CAIRN_… are settings
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity: # two nodes on one machine would be lost together
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: cairn }
      topologySpreadConstraints: # with three zones, the loss of one costs no range its quorum
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: cairn }
      containers:
        - name: cairn
          image: cairn # of deploy/docker/Dockerfile, where your cluster finds it
          imagePullPolicy: IfNotPresent
          # The node gets a locality only where its pod has a zone label.
          command: [sh, -c, 'exec cairn "$@" ${ZONE:+--locality=zone=$ZONE}', cairn]
          args:
            - start
            - --join=cairn-0.cairn-nodes:15433,cairn-1.cairn-nodes:15433,cairn-2.cairn-nodes:15433
            - --expect=3
            - --advertise-rpc=$(POD).cairn-nodes:15433
            - --advertise-sql=$(POD).cairn-nodes:15432
            - --advertise-http=$(POD).cairn-nodes:15434
          env:
            - name: CAIRN_CERTS_DIR
              value: /var/lib/cairn-certs
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
          ports:
            - { name: sql, containerPort: 15432 }
            - { name: rpc, containerPort: 15433 }
            - { name: http, containerPort: 15434 }
          readinessProbe: # does it accept clients, reach a quorum, and have its replicas caught up?
            httpGet: { path: /health/ready, port: http }
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          livenessProbe: # does the process answer at all? Also while it waits for others
            httpGet: { path: /health/live, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          lifecycle:
            # Waits while a range would lose its quorum without this node, and then until the service sends no more clients.
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - |
                    is_needed() (
                      exec 3<>/dev/tcp/127.0.0.1/15434 && printf 'GET /health/stoppable HTTP/1.0\r\n\r\n' >&3 || exit 1
                      read -r -t 20 _ code _ <&3 && [ "$code" = 503 ]
                    )
                    while [ $SECONDS -lt 280 ] && is_needed; do sleep 1; done
                    sleep 5
          resources:
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 2Gi } # the node sizes its budgets by it
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/cairn }
            - { name: certs, mountPath: /var/lib/cairn-certs, readOnly: true }
      volumes:
        - name: certs # README.md says how to create the secret
          secret: { secretName: cairn-certs, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
