package setup

import (
	"context"
	"path"
)

// isUnit reports whether a file is a systemd service, which setup enables and starts.
func (f File) isUnit() bool {
	return path.Dir(f.Path) == "/etc/systemd/system" && path.Ext(f.Path) == ".service"
}

// install writes or removes a file. A unit is stopped first, while its old stop commands still exist.
func (m Machine) install(ctx context.Context, f File) error {
	if !f.isUnit() || m.Root != "" {
		if err := m.writeFile(f.Path, f.After); err != nil || !f.Reload {
			return err
		}
		return m.Reload()
	}
	name := path.Base(f.Path)
	if f.Before != nil {
		if err := systemctl(ctx, "disable", "--now", name); err != nil {
			return err
		}
	}
	if err := m.writeFile(f.Path, f.After); err != nil {
		return err
	}
	if err := systemctl(ctx, "daemon-reload"); err != nil || f.After == nil {
		return err
	}
	if err := systemctl(ctx, "enable", name); err != nil {
		return err
	}
	return systemctl(ctx, "restart", name)
}

func systemctl(ctx context.Context, args ...string) error {
	return run(ctx, append([]string{"systemctl"}, args...))
}
