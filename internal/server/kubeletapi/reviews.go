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
	// maxReviews is how many answers are kept; those that were not used for longest go first.
	maxReviews = 4096
	// reviewTimeout is how long the cluster has for an answer.
	reviewTimeout = 10 * time.Second
)

// reviews asks the cluster questions, and keeps its answers for a while. So what it allowed goes on while it
// is away, and nothing else does.
type reviews[Q, A any] struct {
	answers *cache.LRUExpireCache
	// review asks, and says for how long the answer holds.
	review func(ctx context.Context, question Q) (answer A, holds time.Duration, err error)
}

func newReviews[Q, A any](review func(context.Context, Q) (A, time.Duration, error)) reviews[Q, A] {
	return reviews[Q, A]{cache.NewLRUExpireCache(maxReviews), review}
}

// ask returns the answer to a question, which has to have a JSON form.
func (r reviews[Q, A]) ask(ctx context.Context, question Q) (answer A, err error) {
	text, err := json.Marshal(question)
	if err != nil {
		return answer, fmt.Errorf("cannot encode a question to the cluster: %w", err)
	}
	key := sha256.Sum256(text) // no token stays in memory, however long it is
	if kept, _ := r.answers.Get(key); kept != nil {
		if answer, ok := kept.(A); ok {
			return answer, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, reviewTimeout)
	defer cancel()
	answer, holds, err := r.review(ctx, question)
	if err == nil {
		r.answers.Add(key, answer, holds)
	}
	return answer, err
}
