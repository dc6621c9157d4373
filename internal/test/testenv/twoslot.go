package testenv

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
)

// twoSlotProgram is the program that TwoSlot puts into an image.
const twoSlotProgram = "nodelet.dev/nodelet/internal/test/twoslot"

// TwoSlot compiles the hot-upgrade test server, and returns a function that builds its image for a version. The server
// listens on port 8080 and shares /handover with the other hot-upgrade slot.
func TwoSlot(ctx context.Context, into string) (func(version string) (v1.Image, error), error) {
	path := filepath.Join(into, "twoslot")
	cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-o", path, twoSlotProgram)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("cannot build %s: %w: %s", twoSlotProgram, err, out)
	}
	program, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the twoslot binary: %w", err)
	}
	base, err := build(v1.Config{}, []entry{dir("bin", 0o755), dir("tmp", 0o1777), file("bin/twoslot", 0o755, string(program))})
	if err != nil {
		return nil, err
	}
	return func(version string) (v1.Image, error) {
		image, err := mutate.Config(base, v1.Config{
			Entrypoint: []string{"/bin/twoslot", "serve", ":8080", "/handover"}, Env: []string{"TWOSLOT_VERSION=" + version},
		})
		if err != nil {
			return nil, fmt.Errorf("cannot build version %s: %w", version, err)
		}
		return image, nil
	}, nil
}
