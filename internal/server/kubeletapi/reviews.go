package kubeletapi

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/util/cache"
)

const (
	// maxReviews is the size of the LRU cache.
	maxReviews    = 4096
	reviewTimeout = 10 * time.Second
)

// reviewCache caches TokenReviews or SubjectAccessReviews. During an API server outage, only cached decisions allow a
// request.
type reviewCache[Q, A any] struct {
	results *cache.LRUExpireCache
	// review calls the API server, and returns the result with its TTL.
	review func(ctx context.Context, request Q) (result A, ttl time.Duration, err error)
}

func newReviewCache[Q, A any](review func(context.Context, Q) (A, time.Duration, error)) reviewCache[Q, A] {
	return reviewCache[Q, A]{cache.NewLRUExpireCache(maxReviews), review}
}

// get returns the result for a request, which must be encodable as JSON.
func (r reviewCache[Q, A]) get(ctx context.Context, request Q) (result A, err error) {
	text, err := json.Marshal(request)
	if err != nil {
		return result, fmt.Errorf("cannot encode a review request: %w", err)
	}
	key := sha256.Sum256(text) // keeps tokens out of the cache, and bounds the key size
	if cached, _ := r.results.Get(key); cached != nil {
		if result, ok := cached.(A); ok {
			return result, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, reviewTimeout)
	defer cancel()
	result, ttl, err := r.review(ctx, request)
	if err == nil {
		r.results.Add(key, result, ttl)
	}
	return result, err
}
