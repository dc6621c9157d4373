package cluster

import (
	"context"
	"maps"
	"sync"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
)

// tokenIdleTime is how long an unused token stays cached. Republishing uses a token every minute.
const tokenIdleTime = 10 * time.Minute

// tokenCache holds the service account tokens for CSI drivers, in memory only.
type tokenCache struct {
	mu     sync.Mutex
	tokens map[tokenKey]cachedToken
}

type tokenKey struct {
	pod      types.UID
	audience string
	seconds  int64
}

type cachedToken struct {
	status            authenticationv1.TokenRequestStatus
	refreshAt, usedAt time.Time
}

func (t cachedToken) expired() bool { return !time.Now().Before(t.status.ExpirationTimestamp.Time) }

// Token implements csi.Cluster. A token is reused until it nears expiry, because a driver may log in again for each new one.
// If the refresh fails, it is reused until it expires.
func (s *Storage) Token(ctx context.Context, p *corev1.Pod, request storagev1.TokenRequest) (authenticationv1.TokenRequestStatus, error) {
	key := tokenKey{p.UID, request.Audience, ptr.Deref(request.ExpirationSeconds, 0)}
	token := s.tokens.get(key)
	if token.expired() || !time.Now().Before(token.refreshAt) {
		err := s.call(ctx, func(ctx context.Context) error {
			status, refreshAt, err := requestToken(ctx, s.client, p,
				&corev1.ServiceAccountTokenProjection{Audience: request.Audience, ExpirationSeconds: request.ExpirationSeconds})
			if err == nil {
				token = cachedToken{status: status, refreshAt: refreshAt}
			}
			return err
		})
		if err != nil && token.expired() {
			return authenticationv1.TokenRequestStatus{}, err
		}
	}
	s.tokens.put(key, token)
	return token.status, nil
}

func (c *tokenCache) get(key tokenKey) cachedToken {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tokens[key]
}

// put stores a token, and drops those of pods that no longer request any.
func (c *tokenCache) put(key tokenKey, token cachedToken) {
	c.mu.Lock()
	defer c.mu.Unlock()
	token.usedAt = time.Now()
	c.tokens[key] = token
	maps.DeleteFunc(c.tokens, func(_ tokenKey, t cachedToken) bool { return token.usedAt.Sub(t.usedAt) > tokenIdleTime })
}
