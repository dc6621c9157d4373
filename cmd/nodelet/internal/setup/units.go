package setup

import (
	"context"
	"path"
)

const unitDir = "/etc/systemd/system"

// isUnit reports whether a file is a systemd service, which setup enables and starts.
func (f File) isUnit() bool {
	return path.Dir(f.Path) == unitDir && path.Ext(f.Path) == ".service"
}

// isUnitDropIn reports whether a file overrides the settings of systemd units.
func (f File) isUnitDropIn() bool { return path.Dir(path.Dir(f.Path)) == unitDir }

// install writes or removes a file, and tells the program that reads it.
func (m Machine) install(ctx context.Context, f File) error {
	isLive := m.Root == ""
	if f.isUnit() && isLive {
		return m.installUnit(ctx, f)
	}
	err := m.writeFile(f.Path, f.After)
	switch {
	case err != nil:
		return err
	case f.Reload:
		return m.Reload()
	case f.isUnitDropIn() && isLive:
		return systemctl(ctx, "daemon-reload")
	}
	return nil
}

// installUnit writes or removes a unit. The unit is stopped first, while its old stop commands still exist.
func (m Machine) installUnit(ctx context.Context, f File) error {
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
