package pullrecords

import (
	"maps"
	"slices"
	"strings"

	"github.com/distribution/reference"

	"nodelet.dev/nodelet/internal/pod"
)

// Policy says when the credentials of a pod are checked for an image that is
// present. The values are the kubelet's.
type Policy string

// The policies.
const (
	NeverVerify                  Policy = "NeverVerify"
	NeverVerifyPreloadedImages   Policy = "NeverVerifyPreloadedImages"
	NeverVerifyAllowlistedImages Policy = "NeverVerifyAllowlistedImages"
	AlwaysVerify                 Policy = "AlwaysVerify"
)

// KindSecret is the one kind of what holds a credential.
const KindSecret = "Secret"

// Credential is what an image was pulled with, or what a pod has to pull it.
type Credential struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	UID       string `json:"uid"`
	// Hash is of the content.
	Hash string `json:"hash,omitempty"`
}

func (c Credential) sameHolder(o Credential) bool {
	return c.Kind == o.Kind && c.Namespace == o.Namespace && c.Name == o.Name && c.UID == o.UID
}

// Access is who may use an image under one name.
type Access struct {
	// NodeAccessible says that it was pulled without credentials or with those of
	// the node, so that every pod may use it.
	NodeAccessible bool         `json:"nodeAccessible,omitempty"`
	Credentials    []Credential `json:"credentials,omitempty"`
}

// Record is what is known of one image that was pulled.
type Record struct {
	Updated pod.Timestamp `json:"updated"`
	// Names are the names without tag and digest under which it was pulled.
	Names map[string]Access `json:"names"`
}

// Question is whether a pod may use an image that is present.
type Question struct {
	// Image is the name as the pod has it.
	Image     string
	Policy    Policy
	Allowlist []string
	// Record is nil when there is none.
	Record *Record
	// Intent says that a pull of that name began, and that nobody knows how it
	// ended.
	Intent bool
	// Have are the pod's own credentials for the registry.
	Have []Credential
}

// Answer is what Decide says.
type Answer struct {
	// Use says that the image may be used; else it is to be pulled with what the
	// pod has.
	Use bool
	// Learn are credentials to be recorded, since they match by one half.
	Learn []Credential
}

// maxCredentials is how many credentials of one image and name are recorded; a
// match by the holder alone counts no more then.
const maxCredentials = 100

// Decide says whether an image may be used without a pull.
func Decide(q Question) Answer {
	if !q.checked() {
		return Answer{Use: true}
	}
	if q.Record == nil {
		return Answer{}
	}
	access, known := q.Record.Names[Repository(q.Image)]
	if !known {
		return Answer{}
	}
	if access.NodeAccessible {
		return Answer{Use: true}
	}
	for _, have := range q.Have {
		if use, learn := access.admits(have); use {
			return Answer{Use: true, Learn: learn}
		}
	}
	return Answer{}
}

// checked reports whether the policy wants the credentials to be checked. An
// image of which nothing is recorded was there before, or was imported. A policy
// that is not known counts as the strictest.
func (q Question) checked() bool {
	switch q.Policy {
	case NeverVerify:
		return false
	case NeverVerifyPreloadedImages:
		return q.Record != nil || q.Intent
	case NeverVerifyAllowlistedImages:
		return !Allowlisted(q.Allowlist, q.Image)
	default:
		return true
	}
}

func (a Access) admits(have Credential) (use bool, learn []Credential) {
	full := len(a.Credentials) >= maxCredentials
	var holder, content bool
	for _, c := range a.Credentials {
		same, hash := c.sameHolder(have), c.Hash != "" && c.Hash == have.Hash
		if same && hash {
			return true, nil
		}
		holder, content = holder || same, content || hash
	}
	switch {
	case content && full:
		return true, nil
	case content || holder && !full: // a copy of it, or one whose content was rotated
		return true, []Credential{have}
	}
	return false, nil
}

// With returns the record after a pull by a credential, nil for one of the node
// or none, or after one was learned.
func (r Record) With(image string, by *Credential, now pod.Timestamp) Record {
	next := Record{Updated: now, Names: map[string]Access{}}
	maps.Copy(next.Names, r.Names)
	name := Repository(image)
	access := next.Names[name]
	switch {
	case by == nil:
		access = Access{NodeAccessible: true}
	case !access.NodeAccessible: // who may use it at all needs no list
		kept := slices.DeleteFunc(slices.Clone(access.Credentials), by.sameHolder)
		access.Credentials = slices.Concat(kept[max(0, len(kept)-maxCredentials+1):], []Credential{*by})
	}
	next.Names[name] = access
	return next
}

// Repository returns the full name of an image without tag and digest.
func Repository(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return image
	}
	return named.Name()
}

// mayBring reports whether a pull of one name may bring the image that another name
// means: they differ only in what one may leave out, or one of them is a digest, which may
// be that of the other's tag.
func mayBring(pulled, asked string) bool {
	a, errA := reference.ParseNormalizedNamed(pulled)
	b, errB := reference.ParseNormalizedNamed(asked)
	if errA != nil || errB != nil {
		return pulled == asked
	}
	if a.Name() != b.Name() {
		return false
	}
	digestA, isA := a.(reference.Digested)
	digestB, isB := b.(reference.Digested)
	if isA && isB {
		return digestA.Digest() == digestB.Digest()
	}
	return isA || isB || reference.TagNameOnly(a).String() == reference.TagNameOnly(b).String()
}

// Allowlisted reports whether a list has an image: by its name without tag and
// digest, or by a prefix that ends in /*.
func Allowlisted(list []string, image string) bool {
	name := Repository(image)
	return slices.ContainsFunc(list, func(pattern string) bool {
		if prefix, ok := strings.CutSuffix(pattern, "/*"); ok {
			return strings.HasPrefix(name, prefix+"/")
		}
		return Repository(pattern) == name
	})
}
