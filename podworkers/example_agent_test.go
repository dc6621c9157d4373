package podworkers_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/google/uuid"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/podworkers/sidecars"
	"nodelet.dev/nodelet/runtime"
)

// A whole miniature agent. It runs the Pods of a directory, one object per file, with the sidecars of the SidecarSets there.
// It swaps images in place, replaces a pod for any other change, and removes its orphans. Pods outlive the agent. Run it as
// root; it can share containerd with nodelet.
func Example_agent() {
	flags := flag.NewFlagSet("mini", flag.ExitOnError)
	endpoint := flags.String("endpoint", "/run/containerd/containerd.sock", "the container runtime's socket")
	manifests := flags.String("manifests", "/etc/mini", "the directory of *.yaml files")
	root := flags.String("root", "/var/lib/mini", "the directory for state, volumes and logs")
	_ = flags.Parse(os.Args[1:]) // it exits on an error
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := runAgent(ctx, *endpoint, *manifests, *root); err != nil {
		log.Panic(err)
	}
}

// runAgent is the sync loop. It returns when stop is done.
func runAgent(stop context.Context, endpoint, manifests, root string) error {
	ctx, cancel := context.WithCancel(context.Background()) // the client must outlive the workers' last calls
	defer cancel()
	options := runtime.Options{RuntimeEndpoint: endpoint, ResolvConf: "/etc/resolv.conf"}
	options.Node.PodLogsDir = filepath.Join(root, "logs")
	client, clientErr := runtime.New(options), make(chan error, 1)
	go func() { clientErr <- client.Run(ctx) }()
	workers, err := podworkers.Open(ctx, podworkers.Config{Runtime: client, RootDir: root}) // it resumes the stored pods
	if err != nil {
		return err
	}
	defer workers.Stop(ctx)
	generator := pleg.NewEvented(client, pleg.Options{})
	go generator.Run(ctx)

	a := miniAgent{workers: workers, manifests: manifests, root: root}
	configCh, syncCh := time.Tick(time.Second), time.Tick(time.Minute)
	for {
		select {
		case <-configCh:
			a.report(a.reconcile())
		case <-generator.Changes().Wait():
			if _, orphans := workers.HandlePLEG(generator.Changes()); orphans != nil {
				a.orphans = orphans
			}
		case <-workers.ReportsReady():
			_, finished := workers.TakeReports()
			for _, uid := range finished {
				workers.Forget(uid)
			}
		case <-syncCh:
			workers.Resync()
		case err := <-clientErr:
			return err
		case <-stop.Done():
			return nil
		}
	}
}

type miniAgent struct {
	workers         *podworkers.Workers
	manifests, root string
	orphans         []pleg.Change // of the last relist
	lastProblems    string
}

// reconcile gives the workers the pods of the directory, and returns the problems. It can be repeated at any time.
func (a *miniAgent) reconcile() error {
	pods, sets, err := a.read()
	if err != nil {
		return err // an unreadable file may hold any pod or sidecar, so nothing changes
	}
	var problems []error
	for _, uid := range slices.Sorted(maps.Keys(pods)) {
		problems = append(problems, a.update(pods[uid], sets))
	}
	for _, uid := range a.workers.UIDs() {
		if pods[uid] == nil {
			a.delete(uid)
		}
	}
	for _, orphan := range a.orphans { // the desired ones were adopted above
		if sandbox, _ := orphan.Observed.Newest(); pods[orphan.UID] == nil {
			problems = append(problems, a.workers.UpdatePod(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{
				Namespace: sandbox.Key.Namespace, Name: sandbox.Key.Name, UID: orphan.UID,
				DeletionTimestamp: new(metav1.Now()), DeletionGracePeriodSeconds: new(cmp.Or(sandbox.GraceSeconds, 30)),
			}}))
		}
	}
	a.orphans = nil
	return errors.Join(problems...)
}

// update starts a pod or changes it in place. If that is impossible, it deletes the pod, and a later call starts the new one.
// An invalid pod changes nothing.
func (a *miniAgent) update(declared *corev1.Pod, sets [][]byte) error {
	p, warnings, err := sidecars.Inject(declared, sets...)
	if err == nil {
		err = a.workers.UpdatePod(p)
	}
	switch {
	case errors.Is(err, podworkers.ErrNeedsNewPod):
		a.delete(p.UID)
	case errors.Is(err, podworkers.ErrPodDeleting): // until Forget, so the two never run at once
	case err != nil:
		return err
	case len(warnings) > 0:
		return fmt.Errorf("pod %s: %q", p.Name, warnings)
	}
	return nil
}

func (a *miniAgent) delete(uid types.UID) {
	a.workers.Dispatch(uid, podworkers.Update{Stop: &podworkers.StopRequest{Delete: true}})
}

// read returns the Pods and the manifests of the SidecarSets. A pod's UID comes from its name, so it survives the state file.
func (a *miniAgent) read() (pods map[types.UID]*corev1.Pod, sets [][]byte, err error) {
	files, err := os.ReadDir(a.manifests)
	if err != nil {
		return nil, nil, err
	}
	pods = map[types.UID]*corev1.Pod{}
	for _, file := range files {
		if filepath.Ext(file.Name()) != ".yaml" {
			continue
		}
		text, err := os.ReadFile(filepath.Join(a.manifests, file.Name()))
		var header metav1.TypeMeta
		switch err = errors.Join(err, yaml.Unmarshal(text, &header)); {
		case err != nil:
		case header.Kind == "SidecarSet":
			sets = append(sets, text)
		case header.Kind != "Pod" || bytes.Contains(text, []byte("\n---")):
			err = errors.New("want one Pod, or SidecarSets")
		default:
			err = a.addPod(pods, text)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", file.Name(), err)
		}
	}
	return pods, sets, nil
}

func (a *miniAgent) addPod(pods map[types.UID]*corev1.Pod, text []byte) error {
	p := &corev1.Pod{}
	if err := yaml.UnmarshalStrict(text, p); err != nil {
		return err
	}
	name := filepath.Join(a.root, cmp.Or(p.Namespace, "default"), p.Name)
	p.UID = types.UID(uuid.NewSHA1(uuid.NameSpaceURL, []byte(name)).String())
	if pods[p.UID] != nil {
		return fmt.Errorf("a second Pod is named %q", p.Name)
	}
	pods[p.UID] = p
	return nil
}

// report logs the problems when they change.
func (a *miniAgent) report(problems error) {
	if text := fmt.Sprint(problems); text != a.lastProblems {
		a.lastProblems = text
		log.Println("problems:", text)
	}
}
