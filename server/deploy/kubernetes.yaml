# A cluster without an operator, and without logins. README.md is the manual.
apiVersion: v1
kind: Service
metadata:
  name: ottla
spec:
  clusterIP: None
  # Nodes have to find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: ottla}
  ports:
    - {name: kafka, port: 9092}
    - {name: http, port: 8080}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ottla
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: ottla}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ottla
spec:
  serviceName: ottla
  replicas: 3
  # From cold, no node is ready before a majority of the voters runs. Updates still take one at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: ottla}
  template:
    metadata:
      labels: {app: ottla}
    spec:
      enableServiceLinks: false
      terminationGracePeriodSeconds: 120
      securityContext: {runAsNonRoot: true, fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: ottla}
      containers:
        - name: ottla
          image: ottla:local
          # The image is one that you build. With your registry's name before it, delete the next line.
          imagePullPolicy: Never
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: NEW_CLUSTER
              valueFrom:
                configMapKeyRef: {name: ottla-new, key: cluster, optional: true}
          command:
            - bash
            - -ec
            - |
              id=${HOSTNAME##*-} host=$HOSTNAME.ottla.$NAMESPACE.svc
              join=--join=ottla-0.ottla:9092,ottla-1.ottla:9092,ottla-2.ottla:9092
              # Only on request does a node begin a cluster, and never beside one that runs.
              if [[ $id = 0 && $NEW_CLUSTER ]] && ! (: < /dev/tcp/ottla/9093); then join=; fi
              exec ottla server $join \
                --override node.id=$id \
                --override log.dirs=/var/lib/ottla/data \
                --override listeners=PLAINTEXT://:9092,CONTROLLER://:9093 \
                --override advertised.listeners=PLAINTEXT://$host:9092,CONTROLLER://$host:9093 \
                --override ottla.http.listeners=0.0.0.0:8080 \
                --override default.replication.factor=3 \
                --override min.insync.replicas=2
          readinessProbe:
            httpGet: {path: /ready, port: 8080}
            periodSeconds: 2
          resources:
            requests: {cpu: 250m, memory: 512Mi}
          volumeMounts:
            - {name: data, mountPath: /var/lib/ottla}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
