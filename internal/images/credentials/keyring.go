package credentials

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
)

// Event reasons of warnings.
const (
	ReasonCredentials = "RegistryCredentialsInvalid"
	ReasonMode        = "RegistryCredentialsExposed"
	ReasonProviders   = "CredentialProviderInvalid"
)

// Options configure a Keyring. The zero value provides no credentials.
type Options struct {
	// Files are docker config files. Missing ones are ignored.
	Files []string
	// ProviderConfigFile is a CredentialProviderConfig of kubelet.config.k8s.io/v1,
	// and ProviderBinDir holds the programs that it names.
	ProviderConfigFile string
	ProviderBinDir     string
	// Warn is called once per file version for each problem. It must not block, and must be safe for concurrent use.
	Warn func(reason, message string)
}

// Keyring finds credentials for images. Its methods are safe for concurrent use.
type Keyring struct {
	o      Options
	latest atomic.Pointer[snapshot]
}

// snapshot is an immutable view of the files.
type snapshot struct {
	files     []fileState
	matcher   *matcher
	providers providerState
}

// fileState is one version of a docker config file.
type fileState struct {
	stamp   stamp
	entries []entry
}

// providerState is one version of the CredentialProviderConfig.
type providerState struct {
	stamp stamp
	list  []*provider
	err   error
}

type warning struct{ reason, message string }

// New reads the files at once, so that problems are reported at startup.
func New(o Options) *Keyring {
	if o.Warn == nil {
		o.Warn = func(string, string) {}
	}
	k := &Keyring{o: o}
	k.current()
	return k
}

// Lookup returns the credentials to try for an image: those from files, most specific first, then those from plugins.
// If a plugin fails, the other credentials are returned with the error.
func (k *Keyring) Lookup(ctx context.Context, image string) ([]Auth, error) {
	repository, err := repositoryOf(image)
	if err != nil {
		return nil, err
	}
	s := k.current()
	found := s.matcher.lookup(repository)
	failures := []error{s.providers.err}
	for _, p := range s.providers.list {
		if !p.matches(repository) {
			continue
		}
		more, err := p.lookup(ctx, repository)
		found = append(found, more...)
		failures = append(failures, err)
	}
	return found, errors.Join(failures...)
}

// current reloads changed files. Only one of several concurrent callers reports the warnings.
func (k *Keyring) current() *snapshot {
	old := k.latest.Load()
	next, warnings := k.refresh(old)
	if next == old {
		return old
	}
	if k.latest.CompareAndSwap(old, next) {
		for _, w := range warnings {
			k.o.Warn(w.reason, w.message)
		}
	}
	return next
}

func (k *Keyring) refresh(old *snapshot) (*snapshot, []warning) {
	if old == nil {
		old = &snapshot{files: make([]fileState, len(k.o.Files))}
	}
	next := &snapshot{files: slices.Clone(old.files), matcher: old.matcher, providers: old.providers}
	var warnings []warning
	changed := old.matcher == nil
	for i, path := range k.o.Files {
		fileStamp := stampOf(path)
		if fileStamp == old.files[i].stamp {
			continue
		}
		changed = true
		state, more := readFile(path, fileStamp, old.files[i])
		next.files[i], warnings = state, append(warnings, more...)
	}
	if changed {
		var all []entry
		for _, f := range next.files {
			all = append(all, f.entries...)
		}
		next.matcher = newMatcher(all)
	}
	if path := k.o.ProviderConfigFile; path != "" {
		if fileStamp := stampOf(path); fileStamp != old.providers.stamp || old.matcher == nil {
			changed = true
			next.providers = readProviders(path, k.o.ProviderBinDir, fileStamp, old.providers)
			if err := next.providers.err; err != nil {
				warnings = append(warnings, warning{ReasonProviders, err.Error()})
			}
			for _, p := range next.providers.list {
				if err := p.checkExecutable(); err != nil {
					warnings = append(warnings, warning{ReasonProviders, err.Error()})
				}
			}
		}
	}
	if !changed {
		return old, nil
	}
	return next, warnings
}

// readFile keeps the previous entries if the file is unreadable, because it may be half written.
func readFile(path string, fileStamp stamp, old fileState) (fileState, []warning) {
	state := fileState{stamp: fileStamp}
	if !fileStamp.exists {
		return state, nil
	}
	var warnings []warning
	if fileStamp.Mode.Perm()&0o077 != 0 {
		warnings = append(warnings, warning{ReasonMode, fmt.Sprintf(
			"the registry credentials of %s can be read by others (mode %04o): chmod 600 %s", path, fileStamp.Mode.Perm(), path)})
	}
	var problems []string
	var err error
	state.entries, problems, err = readDocker(path)
	if err != nil {
		state.entries = old.entries
		message := err.Error()
		if len(old.entries) > 0 {
			message += "; the credentials that were read before stay in use"
		}
		problems = append(problems, message)
	}
	for _, p := range problems {
		warnings = append(warnings, warning{ReasonCredentials, p})
	}
	return state, warnings
}
