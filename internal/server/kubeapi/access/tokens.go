package access

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/rbac"
	"nodelet.dev/nodelet/internal/store"
)

const storedPodKeys store.Value[podKeys] = "podAPI"

// podKeys are the CA and the token signing key for pods. They are separate from the kubeconfig CA, so that revoking
// kubeconfigs does not affect pods.
type podKeys struct {
	Authority keyPair `json:"authority"`
	TokenKey  string  `json:"tokenKey"`
}

// loadPodKeys loads the keys, or creates them if they are missing or corrupt. After a store error, the returned keys
// are usable but not persisted.
func loadPodKeys(db *store.Store) (k podKeys, err error) {
	k, readErr := storedPodKeys.Load(db)
	if k.TokenKey != "" {
		return k, nil
	}
	k.TokenKey = rand.Text() + rand.Text()
	if k.Authority, err = newAuthority(); err != nil || readErr != nil && !errors.Is(readErr, store.ErrUndecodable) {
		return k, errors.Join(err, readErr)
	}
	return k, storedPodKeys.Save(db, k)
}

// claims are the JWT claims. They have no expiry, because the node's clock may be wrong. A token is valid while its pod
// runs and its ServiceAccount is not deleted.
type claims struct {
	Subject    string    `json:"sub"`
	Pod        types.UID `json:"nodelet.dev/pod-uid"`
	Generation int       `json:"nodelet.dev/account-generation,omitempty"`
}

func podUser(p *corev1.Pod) User {
	account := rbac.AccountOf(p.Namespace, &p.Spec)
	return User{Name: rbac.UserName(account), Pod: p.UID, Account: account}
}

// token returns a pod's token, which is deterministic. It is a JWT, because some clients read their ServiceAccount name
// from it.
func (k podKeys) token(user User) []byte {
	encode := base64.RawURLEncoding.AppendEncode
	payload, _ := json.Marshal(claims{Subject: user.Name, Pod: user.Pod, Generation: user.Generation}) // these types always encode
	signed := encode(append(encode(nil, []byte(`{"alg":"HS256","typ":"JWT"}`)), '.'), payload)
	mac := hmac.New(sha256.New, []byte(k.TokenKey))
	mac.Write(signed)
	return encode(append(signed, '.'), mac.Sum(nil))
}

// verifies reports whether token is the token of user.
func (k podKeys) verifies(token []byte, user User) bool { return hmac.Equal(token, k.token(user)) }

// unverifiedClaims returns the claims of an unverified token, or none.
func unverifiedClaims(token string) claims {
	_, rest, _ := strings.Cut(token, ".")
	encoded, _, _ := strings.Cut(rest, ".")
	var c claims
	if payload, err := base64.RawURLEncoding.DecodeString(encoded); err != nil || json.Unmarshal(payload, &c) != nil {
		return claims{}
	}
	return c
}
