package e2e

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

const frontEnd = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: front, labels: {app: front}}
spec:
  replicas: 3
  selector: {matchLabels: {app: front}}
  template:
    metadata: {labels: {app: front}}
    spec:
      terminationGracePeriodSeconds: 2
      containers:
      - name: server
        image: nodelet.local/busybox:1
        command: [sh, -c, "mkdir /www; echo page > /www/index.html; exec httpd -f -p 8080 -h /www"]
        env: [{name: COLOUR, value: blue}]
        readinessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 1}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: front}
spec: {defaultBackend: {service: {name: front, port: {number: 80}}}}
`

// fewestReady polls a Deployment's pods until ctx is canceled, and returns the minimum number of ready pods.
func (n *node) fewestReady(ctx context.Context, prefix string) int {
	fewest := 1000
	for ; ctx.Err() == nil; pause(ctx) {
		pods, ready := n.pods(), 0
		for name, p := range pods {
			if strings.HasPrefix(name, prefix) && isReady(&p) {
				ready++
			}
		}
		if pods != nil { // nil while the agent is down
			fewest = min(fewest, ready)
		}
	}
	return fewest
}

// TestRealDeployment: a Deployment's pods have stable names, and are updated or restarted one at a time, even if the
// agent is killed meanwhile.
func TestRealDeployment(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		importImageTwo(t, c)
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("front", frontEnd)
		before := map[string]corev1.Pod{}
		for _, name := range []string{"front-0", "front-1", "front-2"} {
			before[name] = n.awaitReady(name)
		}
		n.output("rollout", "status", "deployment/front") // the budget protects only pods of a revision that has been available
		ctx, cancel := context.WithCancel(t.Context())
		var watch sync.WaitGroup
		fewest := 0
		watch.Go(func() { fewest = n.fewestReady(ctx, "front-") })
		t.Cleanup(func() { cancel(); watch.Wait() })

		// An image change is applied in place. Kill the agent during the rollout.
		n.apply("front", strings.Replace(frontEnd, imageOne, imageTwo, 1))
		n.await("front-2", "the first pod is updated", func(p *corev1.Pod) bool { return restarts(p, "server") == 1 })
		n.kill()
		n.start()
		for name, old := range before {
			p := n.await(name, "updated in place", func(p *corev1.Pod) bool { return restarts(p, "server") == 1 && isReady(p) })
			require.Equal(t, old.UID, p.UID)
			require.Equal(t, imageTwo, statusOf(&p, "server").Image)
		}
		require.Equal(t, "deployment/front restarted\n", n.output("restart", "deployment/front"))

		// An environment change replaces the pods.
		n.apply("front", strings.Replace(strings.Replace(frontEnd, imageOne, imageTwo, 1), "blue", "green", 1))
		for name, old := range before {
			n.await(name, "replaced", func(p *corev1.Pod) bool { return p.UID != old.UID && isReady(p) })
		}
		cancel()
		watch.Wait()
		require.Equal(t, 3, fewest, "the surge pod keeps three pods ready")
		n.output("rollout", "status", "deployment/front")
		require.Contains(t, n.output("status", "deployment/front"), "3 desired, 3 updated, 3 ready, 3 available")

		// An invalid manifest changes nothing, and scaling to zero removes all pods.
		n.apply("front", strings.Replace(frontEnd, "containers:", "contaners:", 1))
		n.eventually("the problem is shown", func() bool { return strings.Contains(n.output("status"), "contaners") })
		require.Contains(t, n.output("status", "deployment/front"), "3 ready")
		n.apply("front", strings.Replace(frontEnd, "replicas: 3", "replicas: 0", 1))
		n.eventually("all pods are gone", func() bool { pods := n.pods(); return pods != nil && len(pods) == 0 })
	})
}

const statefulDatabase = `
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 2
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: server
        image: nodelet.local/busybox:1
        command: [sh, -c, "hostname >> /data/starts; exec sleep infinity"]
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
`

// TestRealStatefulSet: each pod has a claim of its own, which outlives the StatefulSet.
func TestRealStatefulSet(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		for run := 1; run <= 2; run++ {
			n.apply("db", statefulDatabase)
			for _, name := range []string{"db-0", "db-1"} {
				n.awaitReady(name)
				n.eventually("the start is recorded", func() bool {
					text, err := os.ReadFile(filepath.Join(n.dir, "root", "claims", "default", "data-"+name, "starts"))
					return err == nil && string(text) == strings.Repeat(name+"\n", run)
				})
			}
			n.remove("db")
			n.awaitGone("db-0")
			n.awaitGone("db-1")
		}
	})
}

const jobs = `
apiVersion: batch/v1
kind: Job
metadata: {name: fill}
spec:
  completions: 3
  parallelism: 2
  template:
    spec:
      restartPolicy: Never
      volumes: [{name: out, hostPath: {path: OUT}}]
      containers:
      - name: main
        image: nodelet.local/busybox:1
        command: [sh, -c, "echo run >> /out/fill"]
        volumeMounts: [{name: out, mountPath: /out}]
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: tidy}
spec:
  schedule: "* * * * *"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          volumes: [{name: out, hostPath: {path: OUT}}]
          containers:
          - name: main
            image: nodelet.local/busybox:1
            command: [sh, -c, "date +%H:%M >> /out/tidy"]
            volumeMounts: [{name: out, mountPath: /out}]
`

// TestRealJobs: a Job runs exactly its completions, also across an agent restart, and a CronJob runs once a minute.
func TestRealJobs(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("jobs", jobs)
		isComplete := func() bool {
			var st agentapi.Status
			return n.get("/status", &st) == nil && slices.ContainsFunc(st.Workloads, func(w agentapi.WorkloadState) bool {
				return w.Name == "fill" && w.Status.Reason == "Completed"
			})
		}
		n.eventually("the Job is complete", isComplete)
		n.kill()
		n.start()
		n.eventually("the agent is back", func() bool { return n.pods() != nil })
		n.eventually("the CronJob has run twice", func() bool { return len(n.podOutput("tidy")) == 2 })
		require.NotEqual(t, n.podOutput("tidy")[0], n.podOutput("tidy")[1], "once a minute")
		require.True(t, isComplete())
		require.Equal(t, []string{"run", "run", "run"}, n.podOutput("fill"))
		n.apply("jobs", strings.Replace(jobs, "echo run", "echo again", 1))
		n.eventually("a changed Job runs", func() bool { return len(n.podOutput("fill")) == 6 })
		n.eventually("it is complete", isComplete)
		require.Equal(t, "again", n.podOutput("fill")[5])
	})
}

func TestRealFailedJobKeepsItsLogs(t *testing.T) {
	needs.Isolation(t)
	const job = `
apiVersion: batch/v1
kind: Job
metadata: {name: migrate}
spec:
  backoffLimit: 1
  template:
    spec:
      restartPolicy: OnFailure
      containers: [{name: main, image: nodelet.local/busybox:1, command: [sh, -c, "echo no such table; exit 1"]}]
`
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("migrate", job)
		failed := func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed }
		before := n.await("migrate-0", "failed", failed)
		n.kill()
		n.start()
		require.Equal(t, before.UID, n.await("migrate-0", "still failed", failed).UID)
		require.Equal(t, "no such table\n", n.output("logs", "migrate-0"))
		n.remove("migrate")
		n.awaitGone("migrate-0")
	})
}
