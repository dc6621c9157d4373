package credentials

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"
	"k8s.io/apimachinery/pkg/util/validation/field"
	kubeletconfig "k8s.io/kubelet/config/v1"
	credentialprovider "k8s.io/kubelet/pkg/apis/credentialprovider/v1"
	matching "k8s.io/kubernetes/pkg/credentialprovider"
	kjson "sigs.k8s.io/json"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/host/readlimit"
)

// maxCached limits the cached responses per plugin.
const maxCached = 1000

// globalKey is the cache key of responses that apply to all images. It is not a valid image name.
const globalKey = "*"

// provider is a plugin with its response cache.
type provider struct {
	config  kubeletconfig.CredentialProvider
	path    string // the plugin executable
	timeout time.Duration
	flights singleflight.Group

	mu    sync.Mutex // guards cache
	cache map[string]cached
}

type cached struct {
	matcher *matcher
	expires time.Time
}

// readProviders loads the plugin configuration. If it is invalid, the previous plugins remain and lookups return the
// error.
func readProviders(path, binDir string, at stamp, old providerState) providerState {
	state := providerState{stamp: at}
	config, err := readProviderConfig(path)
	if err != nil {
		state.err, state.list = err, old.list
		return state
	}
	for i := range config.Providers {
		c := config.Providers[i]
		state.list = append(state.list, &provider{
			config: c, path: filepath.Join(binDir, c.Name), timeout: pluginTimeout, cache: map[string]cached{},
		})
	}
	return state
}

func readProviderConfig(path string) (*kubeletconfig.CredentialProviderConfig, error) {
	text, err := readlimit.File(path, maxFileBytes)
	if err != nil {
		return nil, fmt.Errorf("cannot read the configuration of credential providers: %w", err)
	}
	var c kubeletconfig.CredentialProviderConfig
	if err := decodeStrict(text, &c); err != nil {
		return nil, fmt.Errorf("cannot use the configuration of credential providers %s: %w", path, err)
	}
	if want := kubeletconfig.SchemeGroupVersion.String(); c.APIVersion != want || c.Kind != "CredentialProviderConfig" {
		return nil, fmt.Errorf("cannot use the configuration of credential providers %s: it must be a CredentialProviderConfig "+
			"of %s, and it is a %q of %q",
			path, want, c.Kind, c.APIVersion)
	}
	if err := validate(c.Providers).ToAggregate(); err != nil {
		return nil, fmt.Errorf("cannot use the configuration of credential providers %s: %w", path, err)
	}
	return &c, nil
}

// decodeStrict names unknown fields by their path.
func decodeStrict(text []byte, into any) error {
	text, err := yaml.YAMLToJSONStrict(text)
	if err != nil {
		return err
	}
	strict, err := kjson.UnmarshalStrict(text, into)
	return errors.Join(append(strict, err)...)
}

func validate(providers []kubeletconfig.CredentialProvider) field.ErrorList {
	var errs field.ErrorList
	root := field.NewPath("providers")
	if len(providers) == 0 {
		errs = append(errs, field.Required(root, "at least one provider"))
	}
	seen := map[string]bool{}
	for i := range providers {
		p, at := &providers[i], root.Index(i)
		switch {
		case p.Name == "":
			errs = append(errs, field.Required(at.Child("name"), "the name of the program"))
		case p.Name == ".", p.Name == "..", strings.ContainsAny(p.Name, "/ "):
			errs = append(errs, field.Invalid(at.Child("name"), p.Name, "it must be the name of a program, without / and spaces"))
		case seen[p.Name]:
			errs = append(errs, field.Duplicate(at.Child("name"), p.Name))
		}
		seen[p.Name] = true
		errs = append(errs, validateProvider(p, at)...)
	}
	return errs
}

func validateProvider(p *kubeletconfig.CredentialProvider, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	if want := credentialprovider.SchemeGroupVersion.String(); p.APIVersion != want {
		errs = append(errs, field.NotSupported(at.Child("apiVersion"), p.APIVersion, []string{want}))
	}
	if len(p.MatchImages) == 0 {
		errs = append(errs, field.Required(at.Child("matchImages"), "at least one pattern"))
	}
	for i, m := range p.MatchImages {
		_, err := matching.URLsMatchStr(m, m)
		if err != nil {
			errs = append(errs, field.Invalid(at.Child("matchImages").Index(i), m, err.Error()))
		}
	}
	switch d := p.DefaultCacheDuration; {
	case d == nil:
		errs = append(errs, field.Required(at.Child("defaultCacheDuration"),
			"the cache duration for responses that specify none; 0s disables caching"))
	case d.Duration < 0:
		errs = append(errs, field.Invalid(at.Child("defaultCacheDuration"), d.Duration.String(), "it must not be negative"))
	}
	if p.TokenAttributes != nil {
		errs = append(errs, field.Forbidden(at.Child("tokenAttributes"), "this node has no service accounts"))
	}
	return errs
}

// checkExecutable returns an error if the plugin cannot be executed.
func (p *provider) checkExecutable() error {
	info, err := os.Stat(p.path)
	if err == nil && (info.IsDir() || info.Mode().Perm()&0o111 == 0) {
		err = errors.New("it is not an executable file")
	}
	if err != nil {
		return fmt.Errorf("cannot run credential provider %s at %s: %w", p.config.Name, p.path, err)
	}
	return nil
}

func (p *provider) matches(repository string) bool {
	return slices.ContainsFunc(p.config.MatchImages, func(pattern string) bool {
		ok, err := matching.URLsMatchStr(pattern, repository)
		return err == nil && ok
	})
}

// lookup uses the cache, or runs the plugin once for all concurrent callers.
func (p *provider) lookup(ctx context.Context, repository string) ([]Auth, error) {
	if r, ok := p.cached(repository, time.Now()); ok {
		return r.lookup(repository), nil
	}
	for {
		flight := p.flights.DoChan(repository, func() (any, error) { return p.fetch(ctx, repository) })
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("cannot run credential provider %s: %w", p.config.Name, ctx.Err())
		case result := <-flight:
			if errors.Is(result.Err, context.Canceled) && ctx.Err() == nil {
				continue // the caller that started the plugin was canceled
			}
			if r, ok := result.Val.(*matcher); ok && result.Err == nil {
				return r.lookup(repository), nil
			}
			return nil, result.Err
		}
	}
}

// fetch runs the plugin and caches its response.
func (p *provider) fetch(ctx context.Context, repository string) (*matcher, error) {
	response, err := p.run(ctx, repository)
	if err != nil {
		return nil, err
	}
	var key string
	switch response.CacheKeyType {
	case credentialprovider.ImagePluginCacheKeyType:
		key = repository
	case credentialprovider.RegistryPluginCacheKeyType:
		key = registryOf(repository)
	case credentialprovider.GlobalPluginCacheKeyType:
		key = globalKey
	default:
		return nil, fmt.Errorf("invalid response from credential provider %s: cacheKeyType: %q is not Image, Registry or Global",
			p.config.Name, response.CacheKeyType)
	}
	ttl := p.config.DefaultCacheDuration.Duration
	if d := response.CacheDuration; d != nil {
		ttl = d.Duration
	}
	if ttl < 0 {
		return nil, fmt.Errorf("invalid response from credential provider %s: cacheDuration: %s is negative", p.config.Name, ttl)
	}
	r := newMatcher(p.entries(response))
	if ttl > 0 {
		p.store(key, r, time.Now(), ttl)
	}
	return r, nil
}

// entries returns the credentials of a response.
func (p *provider) entries(response *credentialprovider.CredentialProviderResponse) []entry {
	var entries []entry
	for key, a := range response.Auth {
		entries = append(entries, entry{key: key, auth: Auth{
			Username: a.Username, Password: a.Password, Source: fmt.Sprintf("credential provider %s (entry %q)", p.config.Name, key),
		}})
	}
	return entries
}

func (p *provider) cached(repository string, now time.Time) (*matcher, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, key := range []string{repository, registryOf(repository), globalKey} {
		if c, ok := p.cache[key]; ok && now.Before(c.expires) {
			return c.matcher, true
		}
	}
	return nil, false
}

func (p *provider) store(key string, m *matcher, now time.Time, d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.cache, func(_ string, c cached) bool { return !now.Before(c.expires) })
	if len(p.cache) >= maxCached {
		clear(p.cache) // running the plugin again is cheap
	}
	p.cache[key] = cached{matcher: m, expires: now.Add(d)}
}

func registryOf(repository string) string {
	registry, _, _ := strings.Cut(repository, "/")
	return registry
}
