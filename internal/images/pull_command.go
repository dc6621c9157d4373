package images

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/runtime"
)

// PullWithoutAgent pulls an image with the node's credentials, and keeps its pin. warn receives the problems of the credentials.
func PullWithoutAgent(ctx context.Context, c *config.Configuration, client *local.Client, name string, warn func(string)) (err error) {
	endpoint, keyring := cmp.Or(c.ImageServiceEndpoint, c.ContainerRuntimeEndpoint), newKeyring(c, func(_, message string) { warn(message) })
	downloads := Downloads{Connect: func(ctx context.Context) (*local.Client, error) { return local.Connect(ctx, endpoint) }}
	cri := runtime.New(runtime.Options{
		RuntimeEndpoint: c.ContainerRuntimeEndpoint, ImageEndpoint: endpoint, WrapPull: downloads.WrapPull, CredentialsFile: CredentialsFile(c),
		Credentials: func(ctx context.Context, image string) ([]runtime.Auth, error) {
			found, err := keyring.Lookup(ctx, image)
			return runtimeAuths(found, runtime.SecretID{}), err
		},
	})
	labels, err := client.SavedLabels(ctx, name)
	if err != nil {
		return err
	}
	runCtx, stop := context.WithCancel(ctx)
	var running errgroup.Group
	running.Go(func() error { return cri.Run(runCtx) })
	_, err = cri.PullImage(ctx, runtime.ImageRequest{
		Pod: &corev1.Pod{}, Container: &corev1.Container{Image: name, ImagePullPolicy: corev1.PullAlways},
	})
	stop()
	return errors.Join(err, running.Wait(), client.Restore(ctx, name, labels))
}
