package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"k8s.io/component-helpers/node/util/sysctl"
)

// sysctlPattern matches a sysctl name with dots or slashes and an optional trailing *.
var sysctlPattern = regexp.MustCompile(`^[a-z0-9]([-_a-z0-9]*[a-z0-9])?([./][a-z0-9]([-_a-z0-9]*[a-z0-9])?)*([./]?\*)?$`)

func (c *Configuration) checkSecurity(l *errorList) {
	for i, given := range c.AllowedUnsafeSysctls {
		field := fmt.Sprintf("allowedUnsafeSysctls[%d]", i)
		name := sysctl.NormalizeName(given)
		if !sysctlPattern.MatchString(name) {
			l.check(false, field, "%q is neither a sysctl, such as net.core.somaxconn, nor a prefix followed by *", given)
			continue
		}
		ns, _, _ := sysctl.GetNamespace(name)
		l.check(ns != sysctl.UnknownNamespace && ns != sysctl.UserNamespace, field,
			"%q is not namespaced per pod: it would change the whole machine", given)
		first := slices.IndexFunc(c.AllowedUnsafeSysctls, func(other string) bool { return sysctl.NormalizeName(other) == name })
		l.check(first == i, field, "%q is the same as allowedUnsafeSysctls[%d]", given, first)
	}
	levels := []string{SecurityPrivileged, SecurityBaseline, SecurityRestricted}
	for _, f := range []struct{ field, level string }{
		{"podSecurity.enforce", c.PodSecurity.Enforce},
		{"podSecurity.warn", c.PodSecurity.Warn},
	} {
		l.check(f.level == "" || slices.Contains(levels, f.level), f.field, "%q is not one of %s", f.level, strings.Join(levels, ", "))
	}
}
