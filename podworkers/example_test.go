package podworkers_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/uuid"

	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/probes"
	"nodelet.dev/nodelet/runtime"
)

// This sync loop starts a pod, restarts its crashed container, waits for the readiness probe, updates the
// image in place and deletes the pod. Run it as root, with CONTAINER_RUNTIME_ENDPOINT set to containerd's socket.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "engine")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()

	options := runtime.Options{RuntimeEndpoint: os.Getenv("CONTAINER_RUNTIME_ENDPOINT"), ResolvConf: "/etc/resolv.conf"}
	options.Node.PodLogsDir = filepath.Join(dir, "logs")
	client := runtime.New(options)
	go func() { check(client.Run(ctx)) }()
	generator := pleg.NewEvented(client, pleg.Options{})
	go generator.Run(ctx)
	prober := probes.New(ctx, probes.Options{Execer: client, Event: func(p *corev1.Pod, e probes.Event) { log.Println(p.Name, e.Message) }})
	defer prober.Stop()
	workers, err := podworkers.Open(ctx, podworkers.Config{Runtime: client, Prober: prober, RootDir: dir})
	check(err)
	defer workers.Stop(ctx)

	web := crashOnce()
	configCh, syncCh := make(chan *corev1.Pod, 1), time.Tick(time.Minute)
	configCh <- web
	for {
		select {
		case p := <-configCh:
			check(workers.UpdatePod(p))
		case <-generator.Changes().Wait():
			workers.HandlePLEG(generator.Changes())
		case <-syncCh:
			workers.Resync()
		case <-workers.ReportsReady(): // there are pod status updates
			reports, finished := workers.TakeReports()
			for _, r := range reports {
				if editWhenReady(web, r.Status.ContainerStatuses[0]) {
					configCh <- web
				}
			}
			if slices.Contains(finished, web.UID) {
				workers.Forget(web.UID)
				fmt.Println("deleted")
				return
			}
		case <-ctx.Done():
			check(ctx.Err())
		}
	}
}

// editWhenReady simulates a user who first updates the image and then deletes the pod.
func editWhenReady(p *corev1.Pod, s corev1.ContainerStatus) (edited bool) {
	c := &p.Spec.Containers[0]
	if !s.Ready || s.Image != c.Image || p.DeletionTimestamp != nil {
		return false
	}
	fmt.Println(s.Image, "is ready, restart count", s.RestartCount)
	if next := "docker.io/library/busybox:1.37"; c.Image != next {
		c.Image = next
	} else {
		p.DeletionTimestamp = new(metav1.Now())
	}
	return true
}

// crashOnce returns a pod whose container fails on its first run.
func crashOnce() *corev1.Pod {
	const script = "test -f /data/crashed && touch /ready && sleep 3600; touch /data/crashed; exit 1"
	return &corev1.Pod{
		Name: "web", UID: uuid.NewUUID(),
		Spec: corev1.PodSpec{
			TerminationGracePeriodSeconds: new(int64(1)),
			Volumes:                       []corev1.Volume{{Name: "data"}}, // an emptyDir by default
			Containers: []corev1.Container{{
				Name: "main", Image: "docker.io/library/busybox:1.36", Command: []string{"sh", "-c", script},
				VolumeMounts: []corev1.VolumeMount{{Name: "data", MountPath: "/data"}},
				ReadinessProbe: &corev1.Probe{
					PeriodSeconds: 1,
					Exec:          &corev1.ExecAction{Command: []string{"test", "-f", "/ready"}},
				},
			}},
		},
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
