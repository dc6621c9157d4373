package printable

import (
	"errors"
	"net/url"
	"regexp"
	"strings"
)

// Mask replaces a credential in a URL.
const Mask = "xxxxx"

// URL masks the user info, query and fragment of a URL, or all of it if it is invalid. The result does not depend on
// the masked values, so it still identifies a source after its token is rotated. It is idempotent.
func URL(text string) string {
	u, err := url.Parse(text)
	if err != nil || u.Opaque != "" {
		return Mask
	}
	if u.User != nil {
		u.User = url.User(Mask)
	}
	if u.RawQuery != "" {
		u.RawQuery = Mask
	}
	if u.Fragment != "" {
		u.Fragment = Mask
	}
	return u.String()
}

// Host returns only the scheme and host of a URL whose path may be a token.
func Host(text string) string {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return Mask
	}
	return u.Scheme + "://" + u.Host
}

// Origin applies [URL] to an HTTP URL, and returns a file path unchanged.
func Origin(text string) string {
	if scheme, _, ok := strings.Cut(strings.ToLower(text), "://"); ok && (scheme == "http" || scheme == "https") {
		return URL(text)
	}
	return text
}

// urlWithCredentials excludes trailing punctuation, which belongs to the sentence.
var urlWithCredentials = regexp.MustCompile(`https?://[^\s"]*[?#@]\S*[^\s":;,)]`)

// URLs applies [URL] to the HTTP URLs in a message.
func URLs(message string) string { return urlWithCredentials.ReplaceAllStringFunc(message, URL) }

// HTTPError returns the cause of an HTTP client's error, without the URL of the request or of a redirect.
func HTTPError(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	if strings.Contains(err.Error(), "parse Location header") { // net/http quotes the header in an untyped error
		return errors.New("the server redirects to an invalid URL")
	}
	if strings.Contains(err.Error(), "invalid header field name") { // a misplaced colon makes a token part of the name
		return errors.New("the name of a configured header is invalid")
	}
	return err
}
