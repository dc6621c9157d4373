package main

import (
	"context"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// The published gaps must tell an outage that has ended from an outage that lasts, and a delayed request from a failed request.
func TestTrafficDuring(t *testing.T) {
	// The offset keeps these times away from the times of the requests.
	const offset = requestPeriod / 2
	const downAt, watch = time.Second + offset, 5*time.Second + offset
	type summary struct {
		served, failed       int
		longestGap, finalGap time.Duration
	}
	for name, tt := range map[string]struct {
		outage       time.Duration
		requestsWait bool
		want         summary
	}{
		"no outage":        {want: summary{100, 0, requestPeriod, offset}},
		"refused for 2 s":  {outage: 2 * time.Second, want: summary{60, 40, 2*time.Second + requestPeriod, offset}},
		"delayed for 2 s":  {outage: 2 * time.Second, requestsWait: true, want: summary{100, 0, 2*time.Second + offset, offset}},
		"refused for good": {outage: time.Hour, want: summary{20, 80, 4*time.Second + offset, 4*time.Second + offset}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				request := func(ctx context.Context) (string, error) {
					switch down := time.Since(began) - downAt; {
					case down < 0 || down > tt.outage:
						return "1", nil
					case tt.requestsWait:
						return "1", sleep(ctx, tt.outage-down)
					}
					return "", syscall.ECONNREFUSED
				}
				seen, err := trafficDuring(t.Context(), request, func() error { return sleep(t.Context(), watch) })
				if got := (summary{seen.served, len(seen.failures), seen.longestGap, seen.finalGap}); err != nil || got != tt.want {
					t.Errorf("got %+v and error %v, want %+v", got, err, tt.want)
				}
			})
		})
	}
}
