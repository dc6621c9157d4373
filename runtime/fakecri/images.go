package fakecri

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

const defaultImageSize = 1 << 20

// image is an image reference in the fake registry. It is guarded by Server.mu.
type image struct {
	ref      string   // fully qualified
	aliases  []string // as passed in Image.Ref
	id       string
	size     uint64
	present  bool
	pinned   bool
	command  []string
	user     string
	volumes  map[string]string
	username string
	password string
	latency  time.Duration
	err      error
}

// SetImage adds or replaces an image. Existing containers keep the image that they were created from.
func (s *Server) SetImage(i Image) {
	img := newImage(i)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.images[img.ref] = img
}

func newImage(i Image) *image {
	full := normalizeRef(i.Ref)
	img := &image{
		ref: full, aliases: []string{i.Ref}, id: i.ID, size: i.Size, present: i.Present, pinned: i.Pinned, volumes: maps.Clone(i.Volumes),
		command: slices.Clone(i.Command), user: i.User, username: i.Username, password: i.Password,
		latency: i.PullLatency, err: i.PullError,
	}
	if img.id == "" {
		img.id = digest("image " + full)
	}
	if img.size == 0 {
		img.size = defaultImageSize
	}
	return img
}

// ForgetImage removes an image reference from both the registry and the node.
func (s *Server) ForgetImage(ref string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.images, normalizeRef(ref))
}

// normalizeRef adds the default registry, namespace and tag to a short name.
func normalizeRef(ref string) string {
	name, digest, pinned := strings.Cut(ref, "@")
	first, rest, slashes := strings.Cut(name, "/")
	switch {
	case !slashes:
		name = "docker.io/library/" + name
	case !strings.ContainsAny(first, ".:") && first != "localhost":
		name = "docker.io/" + first + "/" + rest
	}
	if pinned {
		return name + "@" + digest
	}
	if !strings.Contains(name[strings.LastIndexByte(name, '/'):], ":") {
		name += ":latest"
	}
	return name
}

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "sha256:" + hex.EncodeToString(sum[:])
}

// repoDigest returns the image's name@digest reference.
func (i *image) repoDigest() string {
	if strings.Contains(i.ref, "@") {
		return i.ref
	}
	return i.ref[:strings.LastIndexByte(i.ref, ':')] + "@" + digest("manifest "+i.id)
}

// resolveImageLocked finds a present image by name, id or digest.
func (s *Server) resolveImageLocked(ref string) *image {
	if ref == "" {
		return nil
	}
	if i := s.images[normalizeRef(ref)]; i != nil && i.present {
		return i
	}
	for _, i := range s.presentImagesLocked() {
		if i.id == ref || strings.TrimPrefix(i.id, "sha256:") == ref || i.repoDigest() == normalizeRef(ref) {
			return i
		}
	}
	return nil
}

func (s *Server) presentImagesLocked() []*image {
	var present []*image
	for _, i := range s.images {
		if i.present {
			present = append(present, i)
		}
	}
	slices.SortFunc(present, func(a, b *image) int { return strings.Compare(a.ref, b.ref) })
	return present
}

func (s *Server) imageByIDLocked(id string) *image {
	var merged *image
	for _, i := range s.presentImagesLocked() {
		if i.id == id {
			if merged == nil {
				copied := *i
				merged = &copied
			} else {
				merged.aliases = append(slices.Clone(merged.aliases), i.aliases...)
			}
		}
	}
	return merged
}

func (s *Server) referencesLocked(id string) (tags, digests []string) {
	for _, i := range s.presentImagesLocked() {
		if i.id != id {
			continue
		}
		if !strings.Contains(i.ref, "@") {
			tags = append(tags, i.ref)
		}
		if !slices.Contains(digests, i.repoDigest()) {
			digests = append(digests, i.repoDigest())
		}
	}
	return tags, digests
}

func (s *Server) imageMessageLocked(i *image) *runtimeapi.Image {
	tags, digests := s.referencesLocked(i.id)
	message := &runtimeapi.Image{Id: i.id, RepoTags: tags, RepoDigests: digests, Size: i.size, Pinned: i.pinned}
	user, _, _ := strings.Cut(i.user, ":")
	if uid, err := strconv.ParseInt(user, 10, 64); err == nil {
		message.Uid = &runtimeapi.Int64Value{Value: uid}
	} else {
		message.Username = user
	}
	return message
}

// ListImages implements CRI.
func (s *Server) ListImages(_ context.Context, r *runtimeapi.ListImagesRequest) (*runtimeapi.ListImagesResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	resp := &runtimeapi.ListImagesResponse{}
	if ref := r.GetFilter().GetImage().GetImage(); ref != "" {
		if i := s.resolveImageLocked(ref); i != nil {
			resp.Images = append(resp.Images, s.imageMessageLocked(i))
		}
		return resp, nil
	}
	seen := map[string]bool{}
	for _, i := range s.presentImagesLocked() {
		if !seen[i.id] {
			seen[i.id] = true
			resp.Images = append(resp.Images, s.imageMessageLocked(i))
		}
	}
	return resp, nil
}

// ImageStatus implements CRI. A missing image yields an empty response rather than an error.
func (s *Server) ImageStatus(_ context.Context, r *runtimeapi.ImageStatusRequest) (*runtimeapi.ImageStatusResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	resp := &runtimeapi.ImageStatusResponse{}
	if i := s.resolveImageLocked(r.GetImage().GetImage()); i != nil {
		resp.Image = s.imageMessageLocked(i)
		if r.GetVerbose() {
			resp.Info = map[string]string{"info": i.verboseInfo()}
		}
	}
	return resp, nil
}

// PullImage implements CRI.
func (s *Server) PullImage(ctx context.Context, r *runtimeapi.PullImageRequest) (*runtimeapi.PullImageResponse, error) {
	ref := r.GetImage().GetImage()
	s.mu.Lock()
	i := s.registryImageLocked(ref)
	s.mu.Unlock()
	if i != nil {
		if err := s.sleep(ctx, i.latency); err != nil {
			return nil, err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// The image may have changed during the delay.
	i = s.registryImageLocked(ref)
	switch {
	case i == nil && s.options.PullAny && ref != "":
		i = newImage(Image{Ref: ref})
		s.images[i.ref] = i
	case i == nil:
		return nil, status.Errorf(codes.NotFound, "cannot pull image %q: not found", ref)
	case i.username != "" && (r.GetAuth().GetUsername() != i.username || r.GetAuth().GetPassword() != i.password):
		// containerd returns Unknown for rejected credentials, so clients depend on these messages.
		if r.GetAuth().GetUsername() == "" && s.options.Flavor == Containerd24 {
			return nil, status.Errorf(codes.Unknown, "cannot pull image %q: pull access denied, repository does not exist or may require "+
				"authorization: authorization failed: no basic auth credentials", ref)
		}
		return nil, status.Errorf(codes.Unknown, "cannot pull image %q: unexpected status from HEAD request: 401 Unauthorized", ref)
	case i.err != nil:
		return nil, i.err
	}
	i.present = true
	return &runtimeapi.PullImageResponse{ImageRef: i.id}, nil
}

func (s *Server) registryImageLocked(ref string) *image {
	if i := s.images[normalizeRef(ref)]; i != nil {
		return i
	}
	for _, i := range s.images {
		if i.id == ref || i.repoDigest() == normalizeRef(ref) {
			return i
		}
	}
	return nil
}

// RemoveImage implements CRI. It removes all tags of the image. A missing image is not an error.
func (s *Server) RemoveImage(_ context.Context, r *runtimeapi.RemoveImageRequest) (*runtimeapi.RemoveImageResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if found := s.resolveImageLocked(r.GetImage().GetImage()); found != nil {
		for _, i := range s.images {
			if i.id == found.id {
				i.present = false
			}
		}
	}
	return &runtimeapi.RemoveImageResponse{}, nil
}

// ImageFsInfo implements CRI.
func (s *Server) ImageFsInfo(context.Context, *runtimeapi.ImageFsInfoRequest) (*runtimeapi.ImageFsInfoResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var used uint64
	for _, i := range s.presentImagesLocked() {
		used += i.size
	}
	return &runtimeapi.ImageFsInfoResponse{ImageFilesystems: []*runtimeapi.FilesystemUsage{{
		Timestamp:  time.Now().UnixNano(),
		FsId:       &runtimeapi.FilesystemIdentifier{Mountpoint: cmp.Or(s.options.ImageFilesystem, DefaultImageFilesystem)},
		UsedBytes:  &runtimeapi.UInt64Value{Value: used},
		InodesUsed: &runtimeapi.UInt64Value{Value: uint64(len(s.images))},
	}}}, nil
}
