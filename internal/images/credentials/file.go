package credentials

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// maxFileBytes is the size limit of a credentials file.
const maxFileBytes = 10 << 20

// stamp identifies a file version by its metadata. The file may be missing or inaccessible.
type stamp struct {
	host.FileStamp

	exists bool
}

func stampOf(path string) stamp {
	info, err := os.Stat(path)
	return stamp{host.NewFileStamp(info), !errors.Is(err, fs.ErrNotExist)}
}

// dockerConfig is the relevant part of the file that docker login writes.
type dockerConfig struct {
	Auths       map[string]json.RawMessage `json:"auths"`
	CredsStore  string                     `json:"credsStore"`
	CredHelpers map[string]string          `json:"credHelpers"`
}

// dockerEntry is the credential of one registry.
type dockerEntry struct {
	Auth          string `json:"auth"` // base64 of "username:password"
	Username      string `json:"username"`
	Password      string `json:"password"`
	IdentityToken string `json:"identitytoken"`
	RegistryToken string `json:"registrytoken"`
}

// readDocker returns the entries of a docker config file, sorted by key. problems concern single entries, and err the
// whole file.
func readDocker(path string) (entries []entry, problems []string, err error) {
	text, err := readlimit.File(path, maxFileBytes)
	if err == nil {
		text, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), text)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("cannot read the registry credentials: %w", err)
	}
	return parseDocker(path, text)
}

// parseDocker is readDocker for the content of a file or Secret.
func parseDocker(path string, text []byte) (entries []entry, problems []string, err error) {
	var c dockerConfig
	if err := json.Unmarshal(text, &c); err != nil {
		return nil, nil, fmt.Errorf("cannot read the registry credentials of %s: %w", path, err)
	}
	if c.CredsStore != "" || len(c.CredHelpers) > 0 {
		problems = append(problems, fmt.Sprintf(
			"cannot use credsStore and credHelpers of %s: credential helpers of docker are not supported, as in a kubelet; use a credential "+
				"provider plugin or auths", path))
	}
	for _, key := range slices.Sorted(maps.Keys(c.Auths)) {
		e, err := decodeEntry(key, c.Auths[key])
		if err != nil {
			problems = append(problems, fmt.Sprintf("cannot use auths[%q] of %s: %v", key, path, err))
			continue
		}
		// docker leaves empty entries when it uses a credential helper.
		e.auth.Source = fmt.Sprintf("%s (entry %q)", path, key)
		if !e.auth.empty() {
			entries = append(entries, e)
		}
	}
	return entries, problems, nil
}

func decodeEntry(key string, text json.RawMessage) (entry, error) {
	if _, err := url.Parse("https://" + strings.TrimPrefix(strings.TrimPrefix(key, "https://"), "http://")); err != nil {
		return entry{}, errors.New("the key is not a registry, such as registry.example.com:5000/team")
	}
	var d dockerEntry
	if err := json.Unmarshal(text, &d); err != nil {
		return entry{}, err
	}
	if d.Auth == "" && !utf8.Valid(text) { // Unmarshal has replaced the invalid bytes, so a password would be wrong
		return entry{}, errors.New("it is not UTF-8 text")
	}
	if d.Auth != "" {
		raw, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimSpace(d.Auth), "="))
		if err != nil {
			return entry{}, errors.New("auth: it is not base64")
		}
		user, password, ok := strings.Cut(string(raw), ":")
		if !ok {
			return entry{}, errors.New("auth: it is not the base64 of username:password")
		}
		d.Username, d.Password = user, strings.TrimRight(password, "\x00")
	}
	return entry{key: key, auth: Auth{
		Username: d.Username, Password: d.Password, IdentityToken: d.IdentityToken, RegistryToken: d.RegistryToken,
	}}, nil
}
