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

func recorded(pulledWith ...Credential) *Record {
	return &Record{Names: map[string]Access{"r.io/shop/web": {Credentials: pulledWith}}}
}

func paddedRecord(n int, more ...Credential) *Record {
	var list []Credential
	for i := range n {
		list = append(list, secret(fmt.Sprint("other-", i), "u", fmt.Sprint("other-", i)))
	}
	return recorded(append(list, more...)...)
}

func TestDecide(t *testing.T) {
	podSecret := secret("mine", "1", "hash")
	public := &Record{Names: map[string]Access{"r.io/shop/web": {NodeAccessible: true}}}
	for name, tc := range map[string]struct {
		policy   Policy // the default when empty
		list     []string
		image    string
		record   *Record
		intent   bool
		creds    []Credential
		allowed  bool
		toRecord []Credential
	}{
		"same secret":                          {record: recorded(podSecret), creds: []Credential{podSecret}, allowed: true},
		"one of several secrets":               {record: recorded(podSecret), creds: []Credential{secret("x", "2", "x"), podSecret}, allowed: true},
		"one of several records":               {record: recorded(secret("x", "2", "x"), podSecret), creds: []Credential{podSecret}, allowed: true},
		"a pod without secrets":                {record: recorded(podSecret)},
		"another secret":                       {record: recorded(podSecret), creds: []Credential{secret("other", "2", "other")}},
		"a recreated secret":                   {record: recorded(podSecret), creds: []Credential{secret("mine", "2", "other")}},
		"same name in another namespace":       {record: recorded(podSecret), creds: []Credential{{Kind: KindSecret, Namespace: "bank", Name: "mine", UID: "1", Hash: "other"}}},
		"a copy of the secret":                 {record: recorded(podSecret), creds: []Credential{secret("copy", "2", "hash")}, allowed: true, toRecord: []Credential{secret("copy", "2", "hash")}},
		"the secret, rotated":                  {record: recorded(podSecret), creds: []Credential{secret("mine", "1", "new")}, allowed: true, toRecord: []Credential{secret("mine", "1", "new")}},
		"empty hashes do not match":            {record: recorded(secret("mine", "1", "")), creds: []Credential{secret("other", "2", "")}},
		"another tag of the repository":        {image: "r.io/shop/web:2", record: recorded(podSecret), creds: []Credential{podSecret}, allowed: true},
		"another repository, the same content": {image: "r.io/bank/web:1", record: recorded(podSecret), creds: []Credential{podSecret}},
		"record without credentials":           {record: &Record{Names: map[string]Access{"r.io/shop/web": {}}}, creds: []Credential{podSecret}},
		"a record that could not be read":      {record: &Record{}, creds: []Credential{podSecret}},
		"pulled without credentials":           {record: public, allowed: true},
		"anonymous pull, pod has credentials":  {record: public, creds: []Credential{podSecret}, allowed: true},
		"no record":                            {allowed: true},
		"no record, AlwaysVerify":              {policy: AlwaysVerify},
		"no record, NeverVerify":               {policy: NeverVerify, allowed: true},
		"not allowlisted":                      {policy: NeverVerifyAllowlistedImages, list: []string{"r.io/bank/*"}},
		"allowlisted":                          {policy: NeverVerifyAllowlistedImages, list: []string{"r.io/shop/web"}, allowed: true},
		"allowlisted, pulled with a secret":    {policy: NeverVerifyAllowlistedImages, list: []string{"r.io/shop/web"}, record: recorded(podSecret), allowed: true},
		"an interrupted pull":                  {intent: true, creds: []Credential{podSecret}},
		"interrupted pull, matching record":    {intent: true, record: recorded(podSecret), creds: []Credential{podSecret}, allowed: true},
		"interrupted pull, NeverVerify":        {policy: NeverVerify, intent: true, allowed: true},
		"another pod's secret, NeverVerify":    {policy: NeverVerify, record: recorded(podSecret), allowed: true},
		"matching secret, AlwaysVerify":        {policy: AlwaysVerify, record: recorded(podSecret), creds: []Credential{podSecret}, allowed: true},
		"an unknown policy":                    {policy: "Sometimes"},
		"below limit: rotation is recorded":    {record: paddedRecord(98, podSecret), creds: []Credential{secret("mine", "1", "new")}, allowed: true, toRecord: []Credential{secret("mine", "1", "new")}},
		"at limit: rotation requires a pull":   {record: paddedRecord(99, podSecret), creds: []Credential{secret("mine", "1", "new")}},
		"at limit: copy allowed, not recorded": {record: paddedRecord(99, podSecret), creds: []Credential{secret("copy", "2", "hash")}, allowed: true},
		"at limit: same secret":                {record: paddedRecord(99, podSecret), creds: []Credential{podSecret}, allowed: true},
	} {
		t.Run(name, func(t *testing.T) {
			q := Request{Image: "r.io/shop/web:1", Policy: NeverVerifyPreloadedImages, Allowlist: tc.list, Record: tc.record, Intent: tc.intent, Credentials: tc.creds}
			if tc.image != "" {
				q.Image = tc.image
			}
			if tc.policy != "" {
				q.Policy = tc.policy
			}
			require.Equal(t, Decision{Use: tc.allowed, ToRecord: tc.toRecord}, Decide(q))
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
	podSecret, other := secret("mine", "1", "hash"), secret("other", "2", "other")
	r := Record{}.With("r.io/shop/web:1", &podSecret, pod.Timestamp{})
	r = r.With("r.io/shop/web:2", &other, pod.Timestamp{})
	require.Equal(t, []Credential{podSecret, other}, r.Names["r.io/shop/web"].Credentials)
	rotated := secret("mine", "1", "new")
	r = r.With("r.io/shop/web:1", &rotated, pod.Timestamp{})
	require.Equal(t, []Credential{other, rotated}, r.Names["r.io/shop/web"].Credentials, "a Secret is listed once")
	r = r.With("r.io/bank/web:1", nil, pod.Timestamp{})
	require.Len(t, r.Names, 2)
	require.True(t, r.Names["r.io/bank/web"].NodeAccessible)
	r = r.With("r.io/shop/web:1", nil, pod.Timestamp{})
	require.Equal(t, Access{NodeAccessible: true}, r.Names["r.io/shop/web"])
	r = r.With("r.io/shop/web:1", &podSecret, pod.Timestamp{})
	require.Equal(t, Access{NodeAccessible: true}, r.Names["r.io/shop/web"], "node access is not revoked")

	full := *paddedRecord(maxCredentials)
	full = full.With("r.io/shop/web:1", &podSecret, pod.Timestamp{})
	require.Len(t, full.Names["r.io/shop/web"].Credentials, maxCredentials)
	require.Contains(t, full.Names["r.io/shop/web"].Credentials, podSecret, "the latest credential is kept")
}
