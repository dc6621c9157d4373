package pv

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// NFSVolume returns the volume of an export. Its Path is the source argument of mount(8).
func NFSVolume(name string, s *corev1.NFSVolumeSource, options []string) Volume {
	server := s.Server
	if ip, err := netip.ParseAddr(server); err == nil && ip.Is6() {
		server = "[" + server + "]"
	}
	if s.ReadOnly {
		options = append(slices.Clone(options), "ro") // the last option wins
	}
	return Volume{Name: name, Type: TypeNFS, Path: server + ":" + s.Path, Options: strings.Join(options, ",")}
}

// CheckExport rejects an NFS source that mount(8) or its helper would read as an option, a tag or a local path. The API
// server accepts any text as a server.
func CheckExport(export string) error {
	server, _, _ := strings.Cut(export, ":/")
	if inner, bracketed := strings.CutPrefix(server, "["); bracketed {
		if ip, err := netip.ParseAddr(strings.TrimSuffix(inner, "]")); err == nil && ip.Is6() && strings.HasSuffix(inner, "]") {
			server = "ip" + ip.Zone()
		}
	}
	const allowed = "abcdefghijklmnopqrstuvwxyz0123456789.-_"
	if server == "" || server[0] == '-' || strings.Trim(strings.ToLower(server), allowed) != "" {
		return fmt.Errorf("nfs.server must be a host name or an IP address, but the export is %.300q", export)
	}
	return nil
}
