package pullrecords

import (
	"maps"
	"slices"
	"strings"

	"github.com/distribution/reference"

	"nodelet.dev/nodelet/internal/pod"
)

// Policy is the kubelet's imagePullCredentialsVerificationPolicy.
type Policy string

// The policies.
const (
	NeverVerify                  Policy = "NeverVerify"
	NeverVerifyPreloadedImages   Policy = "NeverVerifyPreloadedImages"
	NeverVerifyAllowlistedImages Policy = "NeverVerifyAllowlistedImages"
	AlwaysVerify                 Policy = "AlwaysVerify"
)

// KindSecret is the only kind of object that holds a credential.
const KindSecret = "Secret"

// Credential identifies a pull secret.
type Credential struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	UID       string `json:"uid"`
	// Hash is a keyed hash of its content.
	Hash string `json:"hash,omitempty"`
}

func (c Credential) sameSecret(o Credential) bool {
	return c.Kind == o.Kind && c.Namespace == o.Namespace && c.Name == o.Name && c.UID == o.UID
}

// Access lists the credentials that grant access to an image in one repository.
type Access struct {
	// NodeAccessible means that it was pulled anonymously or with the node's credentials, so every pod may use it.
	NodeAccessible bool         `json:"nodeAccessible,omitempty"`
	Credentials    []Credential `json:"credentials,omitempty"`
}

// Record is the pull record of one image.
type Record struct {
	Updated pod.Timestamp `json:"updated"`
	// Names are the repositories from which it was pulled.
	Names map[string]Access `json:"names"`
}

// Request is a pod's request to use a local image.
type Request struct {
	// Image is the name in the pod's spec.
	Image     string
	Policy    Policy
	Allowlist []string
	// Record is nil when there is none.
	Record *Record
	// Intent means that a pull of the name has started and its result is unknown.
	Intent bool
	// Credentials are the pod's own credentials for the registry.
	Credentials []Credential
}

// Decision is the result of Decide.
type Decision struct {
	// Use means that the local image may be used. Otherwise the pod must pull it.
	Use bool
	// ToRecord are credentials to add to the record, because either their Secret or their hash matched.
	ToRecord []Credential
}

// maxCredentials limits the credentials per image and repository. At the limit, only the hash can match.
const maxCredentials = 100

// Decide reports whether an image may be used without a pull.
func Decide(q Request) Decision {
	if !q.requiresVerification() {
		return Decision{Use: true}
	}
	if q.Record == nil {
		return Decision{}
	}
	access, known := q.Record.Names[Repository(q.Image)]
	if !known {
		return Decision{}
	}
	if access.NodeAccessible {
		return Decision{Use: true}
	}
	for _, podCredential := range q.Credentials {
		if use, toRecord := access.admits(podCredential); use {
			return Decision{Use: true, ToRecord: toRecord}
		}
	}
	return Decision{}
}

// requiresVerification reports whether the policy requires verification. An image without a record is preloaded. An unknown policy
// is treated as AlwaysVerify.
func (q Request) requiresVerification() bool {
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

func (a Access) admits(podCredential Credential) (use bool, toRecord []Credential) {
	full := len(a.Credentials) >= maxCredentials
	var secretMatches, hashMatches bool
	for _, c := range a.Credentials {
		same, hash := c.sameSecret(podCredential), c.Hash != "" && c.Hash == podCredential.Hash
		if same && hash {
			return true, nil
		}
		secretMatches, hashMatches = secretMatches || same, hashMatches || hash
	}
	switch {
	case hashMatches && full:
		return true, nil
	case hashMatches || secretMatches && !full: // a copied or rotated Secret
		return true, []Credential{podCredential}
	}
	return false, nil
}

// With returns the record with a credential added. A nil credential makes the image accessible to all pods.
func (r Record) With(image string, pulledWith *Credential, now pod.Timestamp) Record {
	next := Record{Updated: now, Names: map[string]Access{}}
	maps.Copy(next.Names, r.Names)
	name := Repository(image)
	access := next.Names[name]
	switch {
	case pulledWith == nil:
		access = Access{NodeAccessible: true}
	case !access.NodeAccessible:
		kept := slices.DeleteFunc(slices.Clone(access.Credentials), pulledWith.sameSecret)
		access.Credentials = slices.Concat(kept[max(0, len(kept)-maxCredentials+1):], []Credential{*pulledWith})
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

// mayResolveToSame reports whether pulling one name can yield the image of another: they are equal after normalization, or one
// is a digest in the same repository.
func mayResolveToSame(pulled, requested string) bool {
	a, errA := reference.ParseNormalizedNamed(pulled)
	b, errB := reference.ParseNormalizedNamed(requested)
	if errA != nil || errB != nil {
		return pulled == requested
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

// Allowlisted reports whether an image matches a repository or a prefix that ends in /*.
func Allowlisted(list []string, image string) bool {
	name := Repository(image)
	return slices.ContainsFunc(list, func(pattern string) bool {
		if prefix, ok := strings.CutSuffix(pattern, "/*"); ok {
			return strings.HasPrefix(name, prefix+"/")
		}
		return Repository(pattern) == name
	})
}
