package config

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distribution/reference"
)

// FieldError is a validation error in one field.
type FieldError struct {
	// Field is the path of the field, such as logging.format.
	Field string
	// Reason describes the problem and the valid values.
	Reason string
}

// Error implements error.
func (f *FieldError) Error() string { return f.Field + ": " + f.Reason }

func (c *Configuration) errs() []*FieldError {
	var all errorList
	c.checkPaths(&all)
	c.checkEndpoints(&all)
	c.checkGit(&all)
	c.checkNumbers(&all)
	c.checkPulls(&all)
	c.checkContainerLogs(&all)
	c.checkImageGC(&all)
	c.checkImageAccess(&all)
	c.checkPrepull(&all)
	c.checkCgroups(&all)
	c.checkSecurity(&all)
	c.checkNode(&all)
	c.checkServices(&all)
	c.checkRuntimeClasses(&all)
	c.checkNamespaces(&all)
	c.checkShutdown(&all)
	c.checkCluster(&all)
	c.checkServing(&all)
	c.checkEviction(&all)
	slices.SortStableFunc(all, func(a, b *FieldError) int { return cmp.Compare(a.Field, b.Field) })
	return all
}

type errorList []*FieldError

// check adds an error unless the condition is true.
func (l *errorList) check(valid bool, field, reason string, args ...any) {
	if !valid {
		*l = append(*l, &FieldError{Field: field, Reason: fmt.Sprintf(reason, args...)})
	}
}

// pathField is a field that holds an absolute path.
type pathField struct {
	field, path string
	optional    bool
}

func (c *Configuration) paths() []pathField {
	return []pathField{
		{"rootDirectory", c.RootDirectory, false},
		{"claimsDirectory", c.ClaimsDirectory, true},
		{"certDirectory", c.CertDirectory, true},
		{"runDirectory", c.RunDirectory, false},
		{"podLogsDir", c.PodLogsDir, false},
		{"staticPodPath", c.StaticPodPath, true},
		{"imageCredentialProviderConfigFile", c.ImageCredentialProviderConfigFile, true},
		{"imageCredentialProviderBinDir", c.ImageCredentialProviderBinDir, true},
		{"kubeconfig", c.Kubeconfig, true},
		{"bootstrapKubeconfig", c.BootstrapKubeconfig, true},
		{"tlsCertFile", c.TLSCertFile, true},
		{"tlsPrivateKeyFile", c.TLSPrivateKeyFile, true},
		{"authentication.x509.clientCAFile", c.Authentication.X509.ClientCAFile, true},
	}
}

func (c *Configuration) checkPaths(l *errorList) {
	for i, path := range c.RegistryConfigFiles {
		l.check(filepath.IsAbs(path), fmt.Sprintf("registryConfigFiles[%d]", i), "%q is not an absolute path", path)
	}
	for _, p := range c.paths() {
		l.check(filepath.IsAbs(p.path) || (p.optional && p.path == ""), p.field, "%q is not an absolute path", p.path)
	}
	if c.ResolvConf != nil {
		l.check(*c.ResolvConf == "" || filepath.IsAbs(*c.ResolvConf), "resolvConf", "%q is not an absolute path", *c.ResolvConf)
	}
}

func (c *Configuration) checkEndpoints(l *errorList) {
	l.check(c.ContainerRuntimeEndpoint != "", "containerRuntimeEndpoint", "it must not be empty")
	for _, s := range c.urlSettings() {
		u, err := url.Parse(*s.url)
		l.check(*s.url == "" || err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "", s.field,
			"it is not an http:// or https:// URL with a host")
	}
	for i, address := range c.ClusterDNS {
		_, err := netip.ParseAddr(address)
		l.check(err == nil, fmt.Sprintf("clusterDNS[%d]", i), "%q is not an IP address", address)
	}
	if a := c.MetricsBindAddress; a != "" {
		l.check(loopback(a), "metricsBindAddress",
			"%q is not the host:port of a loopback address, such as 127.0.0.1:9101: metrics are not protected", a)
	}
	if t := c.Tracing; t != nil {
		if t.Endpoint != "" {
			host, port, err := net.SplitHostPort(t.Endpoint)
			l.check(err == nil && host != "" && isPort(port), "tracing.endpoint", "%q is not a host:port, such as localhost:4317", t.Endpoint)
		}
		if n := t.SamplingRatePerMillion; n != nil {
			l.check(*n >= 0 && *n <= 1_000_000, "tracing.samplingRatePerMillion", "%d is not between 0 and 1000000", *n)
		}
	}
}

// loopback reports whether a host:port is a loopback address.
func loopback(address string) bool {
	host, port, err := net.SplitHostPort(address)
	if err != nil || !isPort(port) {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || (err == nil && ip.IsLoopback())
}

func isPort(s string) bool {
	n, err := strconv.ParseUint(s, 10, 16)
	return err == nil && n > 0
}

func (c *Configuration) checkNumbers(l *errorList) {
	for _, f := range []struct {
		field string
		d     time.Duration
	}{
		{"fileCheckFrequency", c.FileCheckFrequency.Duration},
		{"httpCheckFrequency", c.HTTPCheckFrequency.Duration},
		{"runtimeRequestTimeout", c.RuntimeRequestTimeout.Duration},
	} {
		l.check(f.d > 0, f.field, "%s is not a positive duration", f.d)
	}
	if d := c.CrashLoopBackOff.MaxContainerRestartPeriod; d != nil {
		l.check(d.Duration >= time.Second && d.Duration <= 300*time.Second, "crashLoopBackOff.maxContainerRestartPeriod",
			"%s is not between 1s and 300s", d.Duration)
	}
	l.check(c.MaxPods > 0, "maxPods", "%d is less than one", c.MaxPods)
	l.check(c.Logging.Format == LogText || c.Logging.Format == LogJSON, "logging.format", "%q is neither text nor json", c.Logging.Format)
	l.check(c.Logging.Verbosity >= 0 && c.Logging.Verbosity <= 10, "logging.verbosity", "%d is not between 0 and 10", c.Logging.Verbosity)
}

func (c *Configuration) checkPulls(l *errorList) {
	if n := c.MaxParallelImagePulls; n != nil {
		l.check(*n >= 1, "maxParallelImagePulls", "%d is less than one", *n)
	}
	if n := c.RegistryPullQPS; n != nil {
		l.check(*n >= 0, "registryPullQPS", "%d is less than zero", *n)
	}
	l.check(c.RegistryBurst >= 0, "registryBurst", "%d is less than zero", c.RegistryBurst)
	file, dir := c.ImageCredentialProviderConfigFile, c.ImageCredentialProviderBinDir
	l.check(file == "" || dir != "", "imageCredentialProviderConfigFile", "it needs imageCredentialProviderBinDir too")
	l.check(dir == "" || file != "", "imageCredentialProviderBinDir", "it needs imageCredentialProviderConfigFile too")
}

func (c *Configuration) checkImageAccess(l *errorList) {
	fallback := c.ImagePullFallback
	l.check(fallback == PullFallbackNever || fallback == PullFallbackLocal, "imagePullFallback", "%q is neither %s nor %s",
		fallback, PullFallbackNever, PullFallbackLocal)
	policies := []string{"NeverVerify", "NeverVerifyPreloadedImages", "NeverVerifyAllowlistedImages", "AlwaysVerify"}
	policy := c.ImagePullCredentialsVerificationPolicy
	l.check(slices.Contains(policies, policy), "imagePullCredentialsVerificationPolicy", "%q is not one of %s",
		policy, strings.Join(policies, ", "))
	list := c.PreloadedImagesVerificationAllowlist
	l.check(len(list) == 0 || policy == "NeverVerifyAllowlistedImages", "preloadedImagesVerificationAllowlist",
		"it has no effect unless imagePullCredentialsVerificationPolicy is NeverVerifyAllowlistedImages")
	l.check(len(list) > 0 || policy != "NeverVerifyAllowlistedImages", "preloadedImagesVerificationAllowlist",
		"the policy NeverVerifyAllowlistedImages needs it")
	for i, pattern := range list {
		name := strings.TrimSuffix(pattern, "/*")
		named, err := reference.ParseNormalizedNamed(name)
		l.check(err == nil && reference.IsNameOnly(named), fmt.Sprintf("preloadedImagesVerificationAllowlist[%d]", i),
			"%q is not the name of an image without tag and digest, nor a prefix followed by /*", pattern)
	}
}

func (c *Configuration) checkPrepull(l *errorList) {
	first := map[string]int{}
	for i, name := range c.PrepullImages {
		field := fmt.Sprintf("prepullImages[%d]", i)
		full, err := reference.ParseDockerRef(name)
		l.check(err == nil, field, "%q is not the name of an image", name)
		if err != nil {
			continue
		}
		at, duplicate := first[full.String()]
		l.check(!duplicate, field, "%q is the same image as prepullImages[%d]", name, at)
		if !duplicate {
			first[full.String()] = i
		}
	}
}

func (c *Configuration) checkImageGC(l *errorList) {
	high, low := c.ImageThresholds()
	l.check(high >= 0 && high <= 100, "imageGCHighThresholdPercent", "%d is not between 0 and 100", high)
	l.check(low >= 0 && low <= 100, "imageGCLowThresholdPercent", "%d is not between 0 and 100", low)
	if high == defaultImageGCHighPercent { // blame the field that the user set
		l.check(low < high, "imageGCLowThresholdPercent", "%d is not less than imageGCHighThresholdPercent, which is %d", low, high)
	} else {
		l.check(low < high, "imageGCHighThresholdPercent", "%d is not more than imageGCLowThresholdPercent, which is %d", high, low)
	}
	minAge, maxAge := c.ImageMinimumGCAge.Duration, c.ImageMaximumGCAge.Duration
	l.check(minAge >= 0, "imageMinimumGCAge", "%s is less than zero", minAge)
	l.check(maxAge >= 0, "imageMaximumGCAge", "%s is less than zero", maxAge)
	l.check(maxAge == 0 || maxAge > minAge, "imageMaximumGCAge", "%s is not longer than imageMinimumGCAge, which is %s", maxAge, minAge)
}

// ImageThresholds returns the disk usage percentages at which image garbage collection starts and stops.
func (c *Configuration) ImageThresholds() (high, low int) {
	high, low = 100, 0 // unset thresholds disable garbage collection
	if p := c.ImageGCHighThresholdPercent; p != nil {
		high = int(*p)
	}
	if p := c.ImageGCLowThresholdPercent; p != nil {
		low = int(*p)
	}
	return high, low
}

// ParallelPulls returns the limit on parallel image pulls, or zero if it is unset.
func (c *Configuration) ParallelPulls() int {
	switch {
	case c.SerializeImagePulls:
		return 1
	case c.MaxParallelImagePulls != nil:
		return int(*c.MaxParallelImagePulls)
	}
	return 0
}
