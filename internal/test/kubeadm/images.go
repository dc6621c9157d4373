package kubeadm

import (
	"context"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// ImportRelease imports the images that kubeadm needs for a Kubernetes version. All versions contain the same binaries,
// but have different image IDs.
func (c *Cluster) ImportRelease(ctx context.Context, version string) error {
	list, err := c.ControlPlane.Run(ctx, fmt.Sprintf(
		"kubeadm config images list --config <(sed 's/^kubernetesVersion:.*/kubernetesVersion: %s/' %s)", version, ConfigPath))
	if err != nil {
		return err
	}
	everywhere, controlPlane := map[string]v1.Image{}, map[string]v1.Image{}
	for ref := range strings.FieldsSeq(list) {
		switch program, tag, _ := strings.Cut(path.Base(ref), ":"); program {
		case "pause":
			everywhere[ref], err = testenv.Pause(ctx)
		case "kube-proxy":
			everywhere[ref], err = testenv.KubeProxy(ctx, tag, filepath.Join(c.options.ControlPlaneDir, program))
		case "coredns":
			everywhere[ref], err = coreDNS(ctx, tag, filepath.Join(c.options.ControlPlaneDir, program))
		default:
			controlPlane[ref], err = testenv.ImageWithPrograms(ctx, tag, filepath.Join(c.options.ControlPlaneDir, program))
		}
		if err != nil {
			return fmt.Errorf("cannot build image %s: %w", ref, err)
		}
	}
	if err := c.ControlPlane.importImages(ctx, controlPlane); err != nil {
		return err
	}
	return c.Import(ctx, everywhere)
}

// coreDNS builds the one image for which kubeadm sets no command.
func coreDNS(ctx context.Context, version, program string) (v1.Image, error) {
	image, err := testenv.ImageWithPrograms(ctx, version, program)
	if err != nil {
		return nil, err
	}
	return mutate.Config(image, v1.Config{Entrypoint: []string{"/usr/local/bin/coredns"}})
}

// Import loads images into both nodes under the given names.
func (c *Cluster) Import(ctx context.Context, images map[string]v1.Image) error {
	for _, n := range c.Nodes() {
		if err := n.importImages(ctx, images); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) importImages(ctx context.Context, images map[string]v1.Image) error {
	tagged := map[name.Tag]v1.Image{}
	for ref, image := range images {
		tag, err := name.NewTag(ref)
		if err != nil {
			return fmt.Errorf("cannot import image %q: %w", ref, err)
		}
		tagged[tag] = image
	}
	archive, writer := io.Pipe()
	defer func() { _ = archive.Close() }()
	go func() { writer.CloseWithError(tarball.MultiWrite(tagged, writer)) }()
	_, err := n.run(ctx, archive, "ctr --namespace k8s.io images import -")
	return err
}
