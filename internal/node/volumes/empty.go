package volumes

import (
	"context"
	"errors"
	"fmt"

	"k8s.io/apimachinery/pkg/types"
)

// Empty removes what is in an emptyDir, and keeps the directory. It stops at what is
// mounted below it, as TearDown does. Nothing may use the volume meanwhile.
func (m *Manager) Empty(ctx context.Context, uid types.UID, volume string) error {
	if err := checkUID(uid); err != nil {
		return err
	}
	path := m.emptyDir(uid, volume)
	wrap := func(err error) error { return fmt.Errorf("cannot empty volume %q of pod %s: %w", volume, uid, err) }
	dir, err := openTop(path)
	if err != nil {
		return wrap(err)
	}
	r, err := newRemover(ctx, dir) // it may be a mount itself
	if err == nil {
		err = r.walk(ctx, dir)
	}
	if err = errors.Join(err, dir.Close()); err != nil {
		return wrap(err)
	}
	return nil
}
