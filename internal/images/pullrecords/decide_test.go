package pullrecords

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
)

func secret(name, uid, hash string) Credential {
	return Credential{Kind: KindSecret, Namespace: "shop", Name: name, UID: uid, Hash: hash}
}

func recorded(by ...Credential) *Record {
	return &Record{Names: map[string]Access{"r.io/shop/web": {Credentials: by}}}
}

func many(n int, more ...Credential) *Record {
	var list []Credential
	for i := range n {
		list = append(list, secret(fmt.Sprint("other-", i), "u", fmt.Sprint("other-", i)))
	}
	return recorded(append(list, more...)...)
}

func TestDecide(t *testing.T) {
	mine := secret("mine", "1", "hash")
	open := &Record{Names: map[string]Access{"r.io/shop/web": {NodeAccessible: true}}}
	for name, tc := range map[string]struct {
		policy Policy // the default when empty
		list   []string
		image  string
		record *Record
		intent bool
		have   []Credential
		use    bool
		learn  []Credential
	}{
		"the very secret":                       {record: recorded(mine), have: []Credential{mine}, use: true},
		"one of several secrets":                {record: recorded(mine), have: []Credential{secret("x", "2", "x"), mine}, use: true},
		"one of several records":                {record: recorded(secret("x", "2", "x"), mine), have: []Credential{mine}, use: true},
		"a pod without secrets":                 {record: recorded(mine)},
		"another secret":                        {record: recorded(mine), have: []Credential{secret("other", "2", "other")}},
		"a recreated secret":                    {record: recorded(mine), have: []Credential{secret("mine", "2", "other")}},
		"a secret of that name elsewhere":       {record: recorded(mine), have: []Credential{{Kind: KindSecret, Namespace: "bank", Name: "mine", UID: "1", Hash: "other"}}},
		"a copy of the secret":                  {record: recorded(mine), have: []Credential{secret("copy", "2", "hash")}, use: true, learn: []Credential{secret("copy", "2", "hash")}},
		"the secret, rotated":                   {record: recorded(mine), have: []Credential{secret("mine", "1", "new")}, use: true, learn: []Credential{secret("mine", "1", "new")}},
		"no hash is not the same hash":          {record: recorded(secret("mine", "1", "")), have: []Credential{secret("other", "2", "")}},
		"another tag of the repository":         {image: "r.io/shop/web:2", record: recorded(mine), have: []Credential{mine}, use: true},
		"another repository, the same content":  {image: "r.io/bank/web:1", record: recorded(mine), have: []Credential{mine}},
		"another name without any access":       {record: &Record{Names: map[string]Access{"r.io/shop/web": {}}}, have: []Credential{mine}},
		"a record that could not be read":       {record: &Record{}, have: []Credential{mine}},
		"pulled without credentials":            {record: open, use: true},
		"pulled without, and the pod has some":  {record: open, have: []Credential{mine}, use: true},
		"nothing is recorded":                   {use: true},
		"nothing is recorded, verify always":    {policy: AlwaysVerify},
		"nothing is recorded, never verify":     {policy: NeverVerify, use: true},
		"not on the list":                       {policy: NeverVerifyAllowlistedImages, list: []string{"r.io/bank/*"}},
		"on the list":                           {policy: NeverVerifyAllowlistedImages, list: []string{"r.io/shop/web"}, use: true},
		"on the list, and pulled with a secret": {policy: NeverVerifyAllowlistedImages, list: []string{"r.io/shop/web"}, record: recorded(mine), use: true},
		"an interrupted pull":                   {intent: true, have: []Credential{mine}},
		"such a pull, and a record":             {intent: true, record: recorded(mine), have: []Credential{mine}, use: true},
		"such a pull, and nobody verifies":      {policy: NeverVerify, intent: true, use: true},
		"another's, and nobody verifies":        {policy: NeverVerify, record: recorded(mine), use: true},
		"mine, verified always":                 {policy: AlwaysVerify, record: recorded(mine), have: []Credential{mine}, use: true},
		"an unknown policy":                     {policy: "Sometimes"},
		"room for one more":                     {record: many(98, mine), have: []Credential{secret("mine", "1", "new")}, use: true, learn: []Credential{secret("mine", "1", "new")}},
		"full: a rotated secret pulls":          {record: many(99, mine), have: []Credential{secret("mine", "1", "new")}},
		"full: a copy is used, and not learned": {record: many(99, mine), have: []Credential{secret("copy", "2", "hash")}, use: true},
		"full: the very secret":                 {record: many(99, mine), have: []Credential{mine}, use: true},
	} {
		t.Run(name, func(t *testing.T) {
			q := Request{Image: "r.io/shop/web:1", Policy: NeverVerifyPreloadedImages, Allowlist: tc.list, Record: tc.record, Intent: tc.intent, Credentials: tc.have}
			if tc.image != "" {
				q.Image = tc.image
			}
			if tc.policy != "" {
				q.Policy = tc.policy
			}
			require.Equal(t, Decision{Use: tc.use, Learn: tc.learn}, Decide(q))
		})
	}
}

func TestAllowlisted(t *testing.T) {
	for pattern, images := range map[string]map[string]bool{
		"nginx":      {"nginx": true, "nginx:1": true, "docker.io/library/nginx": true, "r.io/nginx": false},
		"r.io/a/b":   {"r.io/a/b": true, "r.io/a/b:7": true, "r.io/a/b@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa": true, "r.io/a/bc": false, "r.io/a/b/c": false},
		"r.io/a/*":   {"r.io/a/b": true, "r.io/a/b/c:1": true, "r.io/a": false, "r.io/ab/c": false},
		"r.io/*":     {"r.io/a": true, "r.io:5000/a": false},
		"r.io/a/b/*": {"r.io/a/b": false},
	} {
		for image, expect := range images {
			require.Equal(t, expect, Allowlisted([]string{"x", pattern}, image), "%s on %s", image, pattern)
		}
	}
}

func TestWith(t *testing.T) {
	mine, other := secret("mine", "1", "hash"), secret("other", "2", "other")
	r := Record{}.With("r.io/shop/web:1", &mine, pod.Timestamp{})
	r = r.With("r.io/shop/web:2", &other, pod.Timestamp{})
	require.Equal(t, []Credential{mine, other}, r.Names["r.io/shop/web"].Credentials)
	rotated := secret("mine", "1", "new")
	r = r.With("r.io/shop/web:1", &rotated, pod.Timestamp{})
	require.Equal(t, []Credential{other, rotated}, r.Names["r.io/shop/web"].Credentials, "a Secret is listed once")
	r = r.With("r.io/bank/web:1", nil, pod.Timestamp{})
	require.Len(t, r.Names, 2)
	require.True(t, r.Names["r.io/bank/web"].NodeAccessible)
	r = r.With("r.io/shop/web:1", nil, pod.Timestamp{})
	require.Equal(t, Access{NodeAccessible: true}, r.Names["r.io/shop/web"])
	r = r.With("r.io/shop/web:1", &mine, pod.Timestamp{})
	require.Equal(t, Access{NodeAccessible: true}, r.Names["r.io/shop/web"], "node access is not revoked")

	full := *many(maxCredentials)
	full = full.With("r.io/shop/web:1", &mine, pod.Timestamp{})
	require.Len(t, full.Names["r.io/shop/web"].Credentials, maxCredentials)
	require.Contains(t, full.Names["r.io/shop/web"].Credentials, mine, "the latest credential is kept")
}
