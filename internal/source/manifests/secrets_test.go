package manifests

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
)

const (
	dataClaim = "---\n{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},\n" +
		" spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}\n"
	mountingPod = "---\n{apiVersion: v1, kind: Pod, metadata: {name: p},\n" +
		" spec: {containers: [{name: c, image: i}], volumes: [{name: d, persistentVolumeClaim: {claimName: other}}]}}\n"
	setWithClaims = "---\n{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: s}, spec: {selector: {matchLabels: {a: b}},\n" +
		" template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}, volumeClaimTemplates: [\n" +
		" {metadata: {name: d}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}]}}\n"
)

// handwritten returns the Secret db with a password, and rendered returns it as helm template prints it.
func handwritten(metadata, password string) string {
	return "---\napiVersion: v1\nkind: Secret\nmetadata: {name: db, " + metadata + "}\nstringData: {user: app, password: '" + password + "'}\n"
}

func rendered(metadata, password string) string {
	return strings.Replace(handwritten(metadata, password), "---\n", "---\n# Source: shop/charts/db/templates/secret.yaml\n", 1)
}

func asHook(events string) string { return "annotations: {helm.sh/hook: '" + events + "'}" }

// secretChange is an apply of next, in the namespace shop.
type secretChange struct {
	installed, survivor, next string
	options                   ApplyOptions
}

func (c secretChange) plan(t *testing.T, app string) (*Plan, error) {
	t.Helper()
	load := func(text string) *Manifest {
		m, err := LoadApp("shop", []byte(text), "shop")
		require.NoError(t, err)
		return m
	}
	dir, o := t.TempDir(), c.options
	if c.installed != "" {
		require.NoError(t, os.WriteFile(filepath.Join(dir, "shop.app.yaml"), load(c.installed).Data, 0o600))
	}
	if c.survivor != "" {
		o.Secrets.Survivors = objects.OfType[*corev1.Secret](load(c.survivor).Objects)
	}
	o.App, o.Prune, o.PruneApp = app, true, true
	return open(t, dir).Apply([]*Manifest{load(c.next)}, o)
}

func regenerated(secret func(metadata, password string) string, metadata, others string) secretChange {
	return secretChange{installed: secret(metadata, "hunter1") + others, next: secret(metadata, "hunter2") + others}
}

func TestRegeneratedSecretIsRefused(t *testing.T) {
	old, next := rendered("", "hunter1"), rendered("", "hunter2")
	install, upgrade := asHook("pre-install"), asHook("pre-upgrade")
	for name, c := range map[string]secretChange{
		"declared claim":       regenerated(rendered, "", dataClaim),
		"mounted claim":        regenerated(rendered, "", mountingPod),
		"volumeClaimTemplates": regenerated(rendered, "", setWithClaims),
		"label managed-by":     regenerated(handwritten, "labels: {app.kubernetes.io/managed-by: Helm}", dataClaim),
		"label heritage":       regenerated(handwritten, "labels: {heritage: Helm}", dataClaim),
		"label chart":          regenerated(handwritten, "labels: {helm.sh/chart: db-1.0.0}", dataClaim),
		"hook":                 regenerated(rendered, asHook("pre-install,pre-upgrade"), dataClaim),
		"upgrade hook":         regenerated(rendered, upgrade, dataClaim),
		"claim is dropped":     {installed: old + dataClaim, next: next},
		"claim is added":       {installed: old, next: next + dataClaim},
		"reinstall":            {survivor: old, next: next + dataClaim},
		"data replaces stringData": {
			installed: old + dataClaim,
			next:      strings.Replace(next, "stringData: {user: app, password: 'hunter2'}", "data: {user: YXBw, password: aHVudGVyMg==}", 1) + dataClaim,
		},
		"upgrade hook replaces install hook": {installed: rendered(install, "hunter1") + dataClaim, next: rendered(upgrade, "hunter2") + dataClaim},
		"only an unused copy has the value":  {installed: rendered(install, "hunter2") + old + dataClaim, next: next + dataClaim},
		"beside a kept install hook": {
			installed: old + dataClaim + strings.Replace(rendered(install, "x"), "name: db", "name: key", 1), next: next + dataClaim,
		},
	} {
		for _, app := range []string{"shop", ""} {
			t.Run(name+"/"+app, func(t *testing.T) {
				c := c
				c.options.Secrets.MayChange = []SecretKey{{"db", "user"}, {"other", "password"}}
				_, err := c.plan(t, app)
				require.Regexp(t, `(?s)^shop/secret/db .* for password, .* unreadable .* --change-secret db/password\n.*--dry-run=server.*lookup`, err)
				require.NotRegexp(t, "hunter|aHVudGVy", err)

				c.options.Secrets = SecretOptions{OnlyWarn: true}
				plan, err := c.plan(t, app)
				require.NoError(t, err)
				require.Regexp(t, "^apply would refuse this: shop/secret/db [^\n]*$", strings.Join(plan.Warnings, "\n"))

				c.options.Secrets = SecretOptions{MayChange: []SecretKey{{"db", "password"}}}
				plan, err = c.plan(t, app)
				require.NoError(t, err)
				require.Empty(t, plan.Warnings, "--strict accepts a permitted change")
				require.NotContains(t, strings.Join(plan.Notes, "\n"), "--change-secret")
			})
		}
	}
}

func TestRegeneratedSecretIsRefusedBesideAFileWithClaims(t *testing.T) {
	load := func(name, text string) *Manifest {
		m, err := Load(name, []byte(text), "")
		require.NoError(t, err)
		return m
	}
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "secret.yaml"), []byte(rendered("", "hunter1")), 0o600))
	_, err := open(t, dir).Apply([]*Manifest{load("secret.yaml", rendered("", "hunter2")), load("claim.yaml", dataClaim)}, ApplyOptions{})
	require.ErrorContains(t, err, "--change-secret db/password")
}

func TestRefusalNamesEveryChangedKeyOfItsSecret(t *testing.T) {
	c := regenerated(rendered, "", dataClaim)
	c.next = strings.Replace(c.next, "user: app", "user: admin, added: x", 1)
	_, err := c.plan(t, "shop")
	require.ErrorContains(t, err, "--change-secret db/password,db/user\n")
}

func TestOtherSecretChangesAreNotRefused(t *testing.T) {
	old, next := rendered("", "hunter1")+dataClaim, rendered("", "hunter2")+dataClaim
	install, upgrade := asHook("pre-install"), asHook("pre-upgrade")
	correction := regenerated(rendered, install, dataClaim)
	correction.options.InstallOf = func(string) apps.Install {
		return apps.Install{IsInstalling: true, UnusedHooks: []string{"shop/secret/db"}}
	}
	for name, c := range map[string]secretChange{
		"first install":                  {next: next},
		"same value":                     {installed: old, next: old},
		"other length":                   {installed: old, next: rendered("", "hunter22") + dataClaim},
		"new key":                        {installed: old, next: strings.Replace(old, "user: app", "user: app, empty: '', token: abc", 1)},
		"other namespace":                {installed: rendered("namespace: blog", "hunter1") + dataClaim, next: next},
		"undo":                           {installed: old, next: next, options: ApplyOptions{Undo: true}},
		"no claim":                       regenerated(rendered, "", ""),
		"handwritten":                    regenerated(handwritten, "annotations: {helm.sh/resource-policy: keep}", dataClaim),
		"handwritten beside a chart":     regenerated(handwritten, "", strings.Replace(old, "name: db", "name: other", 1)),
		"install hook keeps its value":   regenerated(rendered, install, dataClaim),
		"correction of a failed install": correction,
		"unused copy":                    {installed: rendered(upgrade, "hunter2") + old, next: rendered(upgrade, "hunter3") + old},
		"upgrade hook looks up its twin": {
			installed: rendered(install, "hunter1") + rendered(upgrade, "hunter2") + dataClaim,
			next:      rendered(install, "hunter1") + rendered(upgrade, "hunter1") + dataClaim,
		},
		"survivor is an install hook":   {survivor: rendered(install, "hunter1"), next: rendered(install, "hunter2") + dataClaim},
		"survivor of another namespace": {survivor: rendered("namespace: blog", "hunter1"), next: next},
		"survivor is replaced already":  {survivor: old, installed: next, next: next},
		"reinstall without a claim":     {survivor: old, next: rendered("", "hunter2")},
	} {
		_, err := c.plan(t, "shop")
		require.NoError(t, err, name)
	}
}

func TestChangeSecretHidesNothingElse(t *testing.T) {
	install := asHook("pre-install")
	for want, c := range map[string]secretChange{
		"loses password":            {installed: rendered("", "a"), next: strings.Replace(rendered("", "a"), "password", "renamed", 1)},
		"db/password has no effect": {next: dataClaim},
		"different value for user":  {installed: rendered("", "a"), next: strings.Replace(rendered("", "b"), "user: app", "user: admin", 1)},
		"keeps its value":           {survivor: rendered(install, "a"), next: rendered(install, "b") + dataClaim},
	} {
		c.options.Secrets.MayChange = []SecretKey{{"db", "password"}}
		plan, err := c.plan(t, "shop")
		require.NoError(t, err)
		require.Contains(t, strings.Join(append(plan.Notes, plan.Warnings...), "\n"), want)
	}
}
