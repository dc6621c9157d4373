package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// podAPI is a client of an API server, or of nodelet's read-only Kubernetes API.
type podAPI struct {
	host   string
	client *http.Client
}

func newPodAPI(kubeconfig []byte) (podAPI, error) {
	config, err := clientcmd.RESTConfigFromKubeConfig(kubeconfig)
	if err != nil {
		return podAPI{}, err
	}
	client, err := rest.HTTPClientFor(config)
	return podAPI{config.Host, client}, err
}

// podAPI turns on the Kubernetes API of a standalone nodelet.
func (a *agent) podAPI(ctx context.Context) (podAPI, error) {
	kubeconfig, err := a.command(ctx, "kubeconfig")
	if err != nil {
		return podAPI{}, err
	}
	return newPodAPI(kubeconfig)
}

// watch returns the stream of events of the pods that match a label selector, which may be empty.
func (p podAPI) watch(ctx context.Context, selector string) (io.ReadCloser, error) {
	// Without a version, an API server waits for its cache to reach etcd's revision, which an old etcd does not report.
	url := p.host + "/api/v1/pods?watch=true&resourceVersion=0&labelSelector=" + selector
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return nil, err
	}
	resp, err := p.client.Do(request)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, errors.Join(fmt.Errorf("cannot watch pods: %s", resp.Status), resp.Body.Close())
	}
	return resp.Body, nil
}

// timeUntilReady returns the time from the start of create until a watch reports a ready pod that matches the selector.
func (p podAPI) timeUntilReady(ctx context.Context, selector string, create func() error) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, readyWait)
	defer cancel()
	events, err := p.watch(ctx, selector)
	if err != nil {
		return 0, err
	}
	defer func() { _ = events.Close() }()
	began := time.Now()
	if err := create(); err != nil {
		return 0, err
	}
	isReady := func(c corev1.PodCondition) bool { return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue }
	for decoder := json.NewDecoder(events); ; {
		pod, err := nextPod(decoder)
		if err != nil {
			return 0, fmt.Errorf("no pod with %s became ready: %w", selector, err)
		}
		if slices.ContainsFunc(pod.Status.Conditions, isReady) {
			return time.Since(began), nil
		}
	}
}

// nextPod returns the pod of a watch's next event.
func nextPod(events *json.Decoder) (pod corev1.Pod, err error) {
	var event metav1.WatchEvent
	if err := events.Decode(&event); err != nil {
		return pod, err
	}
	if event.Type == string(watch.Error) {
		return pod, fmt.Errorf("the watch failed: %s", event.Object.Raw)
	}
	err = json.Unmarshal(event.Object.Raw, &pod)
	return pod, err
}
