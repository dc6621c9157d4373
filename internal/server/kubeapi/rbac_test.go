package kubeapi

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/server/kubeapi/access"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/internal/test/controlplane"
	"nodelet.dev/nodelet/internal/test/needs"
)

func parseStoredOnly(t *testing.T, text string) []objects.Object {
	t.Helper()
	m := source.Parse("/m", []byte(text))
	require.Empty(t, m.Problems)
	return m.StoredOnly
}

func rbacObject(kind, metadata, fields string) string {
	return fmt.Sprintf("---\n{apiVersion: rbac.authorization.k8s.io/v1, kind: %s, metadata: {%s}, %s}\n", kind, metadata, fields)
}

// grant binds the account shop/NAME to a new ClusterRole.
func grant(name, rules string) string {
	return rbacObject("ClusterRole", "name: "+name, "rules: ["+rules+"]") + rbacObject("ClusterRoleBinding", "name: "+name,
		"roleRef: {kind: ClusterRole, name: "+name+"}, subjects: [{kind: ServiceAccount, namespace: shop, name: "+name+"}]")
}

func podUser(account string) access.User {
	return access.User{Pod: types.UID(account), Account: types.NamespacedName{Namespace: "shop", Name: account}}
}

func TestPodTokenCannotWriteOrExec(t *testing.T) {
	node := &corev1.Node{Kind: "Node", Name: "edge"}
	all := grant("root", "{verbs: ['*'], apiGroups: ['*'], resources: ['*']}, {verbs: ['*'], nonResourceURLs: ['*']}")
	a := newFakeAgent(t.Context(), append(parseStoredOnly(t, all), newPod("a", "web", "main"), node)...)
	for line, want := range map[string]int{
		"GET " + podsPath + "/a": 200, "DELETE " + podsPath + "/a": 403, "POST " + podsPath: 403, "list " + podsPath: 403,
		"GET " + podsPath + "/a/exec": 403, "POST " + podsPath + "/a/attach": 403, "GET " + podsPath + "/a/portforward": 403,
		"GET /exec/shop/a/main": 404, "GET /api/v1/nodes/edge/proxy/exec/shop/a/main": 404, "GET /api/v1/nodes/edge/proxy/pods": 200,
		"GET /api/v1/nodes/edge/proxy/metrics/../pods": 404, "GET /api/v1/nodes/edge:10250/proxy/healthz": 200,
	} {
		method, target, _ := strings.Cut(line, " ")
		require.Equal(t, want, a.do(podUser("root"), method, target, "", nil).Code, line)
	}
}

func TestPodWatchesAreLimitedAndEndWithTheBinding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rule = "{verbs: [watch], apiGroups: [''], resources: [pods]}"
		a := newFakeAgent(t.Context(), parseStoredOnly(t, grant("a", rule)+grant("b", rule))...)
		watch := func(account, query string) *httptest.ResponseRecorder {
			return a.do(podUser(account), http.MethodGet, podsPath+"?watch=1"+query, "", nil)
		}
		ended := make(chan string)
		for range maxPodWatches {
			go func() { ended <- watch("a", "").Body.String() }()
		}
		synctest.Wait()
		require.Equal(t, http.StatusTooManyRequests, watch("a", "").Code)
		require.Equal(t, http.StatusOK, watch("b", "&timeoutSeconds=1").Code)
		a.set(newPod("hidden", "web"))
		for range maxPodWatches {
			body := <-ended
			require.Contains(t, body, "Forbidden")
			require.NotContains(t, body, "hidden")
		}
	})
}

// randomPolicy returns roles and bindings for the accounts shop/a0, shop/a1 and so on.
func randomPolicy(random *rand.Rand, accounts int) string {
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	var b strings.Builder
	for i := range 3 * accounts {
		name, account := fmt.Sprint("r", i), fmt.Sprint("a", i%accounts)
		rule := fmt.Sprintf("{verbs: [%s], apiGroups: [%s], resources: [%s], resourceNames: [%s]}",
			pick("get", "list", "watch", "get, list, watch", "'*'", "GET"), pick("''", "''", "'*'", "apps"),
			pick("pods", "pods/log", "'*'", "'*/log'", "'pods/*'", "secrets, namespaces", "deployments, nodes"), pick("", "", "", "x", "shop", "'*'", "''"))
		namespace := ", namespace: " + pick("shop", "default")
		url := "{verbs: [get], nonResourceURLs: [" + pick("/metrics/slis", "'/metrics/*'", "/metrics", "'*'", "/other") + "]}"
		b.WriteString(rbacObject("Role", "name: "+name+namespace, "rules: ["+rule+"]"))
		b.WriteString(rbacObject("ClusterRole", "name: "+name+", labels: {part: "+name+"}", "rules: ["+rule+", "+url+"]"))
		b.WriteString(rbacObject("ClusterRole", "name: sum-"+name, "aggregationRule: {clusterRoleSelectors: [{matchLabels: {part: "+name+"}}]}"))
		kind, ref := "ClusterRoleBinding", "ClusterRole, name: "+pick(name, name, "sum-"+name, pick("view", "edit", "admin", "cluster-admin", "none"))
		subject := pick("ServiceAccount, namespace: "+pick("shop", "shop", "default")+", name: "+account,
			"User, name: 'system:serviceaccount:shop:"+account+"'")
		if random.IntN(3) > 0 {
			kind, name, ref = "RoleBinding", name+namespace, pick(ref, "Role, name: "+name)
			subject = pick(subject, "ServiceAccount, name: "+account)
		}
		b.WriteString(rbacObject(kind, "name: "+name, "roleRef: {kind: "+ref+"}, subjects: [{kind: "+subject+"}]"))
	}
	for resource, group := range map[string]string{
		"limitranges": "authenticated", "podtemplates": "serviceaccounts", "endpoints": "serviceaccounts:shop", "services": "serviceaccounts:default",
	} {
		b.WriteString(rbacObject("ClusterRole", "name: "+resource, "rules: [{verbs: [list], apiGroups: [''], resources: ["+resource+"]}]"))
		b.WriteString(rbacObject("ClusterRoleBinding", "name: "+resource,
			"roleRef: {kind: ClusterRole, name: "+resource+"}, subjects: [{kind: Group, name: 'system:"+group+"'}]"))
	}
	return b.String()
}

// requestsToCompare returns a list request for every built-in kind, and get, list and watch variants for a few.
func requestsToCompare() []string {
	targets := []string{"/version", "/apis", "/livez", "/metrics/slis", "/api/v1/namespaces/shop", podsPath + "/x/log", podsPath + "/y/log"}
	for _, k := range newCatalog(nil, "v1.0.0").kinds {
		if slices.Contains(k.verbs[""], "watch") {
			targets = append(targets, k.prefix()+"/"+k.resource+"?limit=1")
		}
	}
	for _, list := range []string{
		podsPath, "/api/v1/namespaces/default/secrets", "/api/v1/nodes", "/apis/apps/v1/namespaces/shop/deployments", "/api/v1/namespaces",
	} {
		const watch = "?watch=1&resourceVersion=0" // without a version, the API server waits for its cache
		for _, form := range []string{"", "/x", "/y", watch, "?fieldSelector=metadata.name%3Dx", watch + "&fieldSelector=metadata.name%3Dshop"} {
			targets = append(targets, list+form)
		}
	}
	return targets
}

// TestRealRBACVerdicts sends the same requests under the same rules to nodelet and to kube-apiserver.
func TestRealRBACVerdicts(t *testing.T) {
	needs.Isolation(t)
	const accounts = 40
	plane := controlplane.ForTest(t, controlplane.Options{
		Tools: controlplane.FindForTest(t, "../../.."), Dir: t.TempDir(), Address: "127.0.0.1", Controllers: "clusterrole-aggregation",
	})
	policy := randomPolicy(rand.New(rand.NewPCG(1, 2)), accounts)
	create := plane.Kubectl(t.Context(), "create", "--validate=false", "-f", "-")
	create.Stdin = strings.NewReader("---\n{apiVersion: v1, kind: Namespace, metadata: {name: shop}}\n" + policy)
	out, err := create.CombinedOutput()
	require.NoError(t, err, string(out))
	config, err := clientcmd.BuildConfigFromFlags("", plane.Admin())
	require.NoError(t, err)
	client, err := rest.HTTPClientFor(config)
	require.NoError(t, err)

	a := newFakeAgent(t.Context(), parseStoredOnly(t, policy)...)
	ours := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user := podUser(strings.TrimPrefix(r.Header.Get("Impersonate-User"), "system:serviceaccount:shop:"))
		r.Header.Del("Impersonate-User")
		a.api.ServeHTTP(w, r.WithContext(access.WithUser(r.Context(), user)))
	}))
	defer ours.Close()
	forbidden := func(target string, account int) bool {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, target, http.NoBody)
		require.NoError(t, err)
		r.Header.Set("Impersonate-User", fmt.Sprint("system:serviceaccount:shop:a", account))
		response, err := client.Do(r)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		return response.StatusCode == http.StatusForbidden
	}
	counts, deadline := map[bool]int{}, time.Now().Add(time.Minute)
	for _, target := range requestsToCompare() {
		for account := range accounts {
			denied := forbidden(ours.URL+target, account)
			for forbidden(plane.Server()+target, account) != denied { // the controller aggregates roles in the background
				require.True(t, time.Now().Before(deadline), "account a%d, %s: nodelet forbids it: %t", account, target, denied)
				time.Sleep(100 * time.Millisecond)
			}
			counts[denied]++
		}
	}
	t.Logf("%d allowed, %d forbidden", counts[false], counts[true])
	require.Greater(t, min(counts[false], counts[true]), 300)
}
