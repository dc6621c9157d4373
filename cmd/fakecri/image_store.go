package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"

	containersapi "github.com/containerd/containerd/api/services/containers/v1"
	contentapi "github.com/containerd/containerd/api/services/content/v1"
	imagesapi "github.com/containerd/containerd/api/services/images/v1"
	"github.com/containerd/containerd/api/types"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// listenWithImageStore serves CRI and an imageStore on one socket, as containerd does.
func listenWithImageStore(ctx context.Context, cri *fakecri.Server, socket string) (stop func(), err error) {
	if err := os.Remove(socket); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot replace the socket %s: %w", socket, err)
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "unix", socket)
	if err != nil {
		return nil, fmt.Errorf("cannot listen on %s: %w", socket, err)
	}
	server := grpc.NewServer()
	cri.Register(server)
	store := &imageStore{cri: cri, labels: map[string]map[string]string{}, manifests: map[string][]byte{}}
	imagesapi.RegisterImagesServer(server, store)
	contentapi.RegisterContentServer(server, manifestReader{store: store})
	containersapi.RegisterContainersServer(server, sandboxList{})
	go func() { _ = server.Serve(listener) }() // until stop
	return server.Stop, nil
}

// imageStore presents the fake's images through containerd's image API, which nodelet images calls instead of CRI. An image has
// a manifest but no layers, so nothing can be imported.
type imageStore struct {
	imagesapi.UnimplementedImagesServer

	cri *fakecri.Server

	mu        sync.Mutex                   // guards the maps
	labels    map[string]map[string]string // by image name
	manifests map[string][]byte            // by digest, of every image that was listed
}

// List implements containerd's image API.
func (s *imageStore) List(ctx context.Context, r *imagesapi.ListImagesRequest) (*imagesapi.ListImagesResponse, error) {
	label, value, err := parseFilter(r.GetFilters())
	if err != nil {
		return nil, err
	}
	present, err := s.cri.ListImages(ctx, &runtimeapi.ListImagesRequest{})
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	list := &imagesapi.ListImagesResponse{}
	for _, image := range present.GetImages() {
		const mediaType = ocispec.MediaTypeImageManifest
		config := ocispec.Descriptor{MediaType: ocispec.MediaTypeImageConfig, Digest: digest.Digest(image.GetId()), Size: int64(image.GetSize())}
		manifest, err := json.Marshal(ocispec.Manifest{MediaType: mediaType, Config: config})
		if err != nil {
			return nil, fmt.Errorf("cannot encode the manifest of image %s: %w", image.GetId(), err)
		}
		target := &types.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(manifest).String(), Size: int64(len(manifest))}
		s.manifests[target.GetDigest()] = manifest
		for _, name := range image.GetRepoTags() {
			if s.labels[name][label] == value {
				list.Images = append(list.Images, &imagesapi.Image{Name: name, Target: target, Labels: maps.Clone(s.labels[name])})
			}
		}
	}
	return list, nil
}

// parseFilter parses one filter of the form labels."LABEL"==VALUE. Without a filter, it returns a pair that every image matches.
func parseFilter(filters []string) (label, value string, err error) {
	if len(filters) == 0 {
		return "", "", nil
	}
	match := regexp.MustCompile(`^labels\."([^"]+)"==(\w+)$`).FindStringSubmatch(filters[0])
	if len(filters) > 1 || match == nil {
		return "", "", status.Errorf(codes.Unimplemented, "cannot filter images by %q: only a filter on one label is simulated", filters)
	}
	return match[1], match[2], nil
}

// Get implements containerd's image API.
func (s *imageStore) Get(ctx context.Context, r *imagesapi.GetImageRequest) (*imagesapi.GetImageResponse, error) {
	list, err := s.List(ctx, nil)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(list.GetImages(), func(image *imagesapi.Image) bool { return image.GetName() == r.GetName() })
	if i < 0 {
		return nil, status.Errorf(codes.NotFound, "image %q: not found", r.GetName())
	}
	return &imagesapi.GetImageResponse{Image: list.GetImages()[i]}, nil
}

// Update implements containerd's image API for labels, which record pins.
func (s *imageStore) Update(ctx context.Context, r *imagesapi.UpdateImageRequest) (*imagesapi.UpdateImageResponse, error) {
	found, err := s.Get(ctx, &imagesapi.GetImageRequest{Name: r.GetImage().GetName()})
	if err != nil {
		return nil, err
	}
	image, labels := found.GetImage(), map[string]string{}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.Copy(labels, s.labels[image.GetName()])
	for _, field := range r.GetUpdateMask().GetPaths() {
		label, isLabel := strings.CutPrefix(field, "labels.")
		if !isLabel {
			return nil, status.Errorf(codes.Unimplemented, "cannot update %s of image %q: only labels are simulated", field, image.GetName())
		}
		labels[label] = r.GetImage().GetLabels()[label]
	}
	s.labels[image.GetName()], image.Labels = labels, maps.Clone(labels)
	return &imagesapi.UpdateImageResponse{Image: image}, nil
}

// Delete implements containerd's image API.
func (s *imageStore) Delete(ctx context.Context, r *imagesapi.DeleteImageRequest) (*emptypb.Empty, error) {
	s.mu.Lock()
	delete(s.labels, r.GetName())
	s.mu.Unlock()
	_, err := s.cri.RemoveImage(ctx, &runtimeapi.RemoveImageRequest{Image: &runtimeapi.ImageSpec{Image: r.GetName()}})
	return &emptypb.Empty{}, err
}

// manifestReader serves the manifests of an imageStore through containerd's content API.
type manifestReader struct {
	contentapi.UnimplementedContentServer

	store *imageStore
}

func (m manifestReader) find(digest string) ([]byte, error) {
	m.store.mu.Lock()
	defer m.store.mu.Unlock()
	manifest, found := m.store.manifests[digest]
	if !found {
		return nil, status.Errorf(codes.NotFound, "content %s: not found", digest)
	}
	return manifest, nil
}

// Info implements containerd's content API.
func (m manifestReader) Info(_ context.Context, r *contentapi.InfoRequest) (*contentapi.InfoResponse, error) {
	manifest, err := m.find(r.GetDigest())
	if err != nil {
		return nil, err
	}
	return &contentapi.InfoResponse{Info: &contentapi.Info{Digest: r.GetDigest(), Size: int64(len(manifest))}}, nil
}

// Read implements containerd's content API.
func (m manifestReader) Read(r *contentapi.ReadContentRequest, stream contentapi.Content_ReadServer) error {
	manifest, err := m.find(r.GetDigest())
	if err != nil {
		return err
	}
	if r.GetOffset() < 0 || r.GetOffset() > int64(len(manifest)) {
		return status.Errorf(codes.OutOfRange, "content %s has no offset %d", r.GetDigest(), r.GetOffset())
	}
	data := manifest[r.GetOffset():]
	if r.GetSize() > 0 {
		data = data[:min(r.GetSize(), int64(len(data)))]
	}
	return stream.Send(&contentapi.ReadContentResponse{Offset: r.GetOffset(), Data: data})
}

// sandboxList serves containerd's container API, which nodelet calls to find the images of sandboxes.
type sandboxList struct {
	containersapi.UnimplementedContainersServer
}

// ListStream sends nothing, because the fake's sandboxes have no image.
func (sandboxList) ListStream(*containersapi.ListContainersRequest, containersapi.Containers_ListStreamServer) error {
	return nil
}
