package manifests

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/source"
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

func keys(texts ...string) (all []source.SecretKey) {
	for _, text := range texts {
		key, _ := source.ParseSecretKey(text)
		all = append(all, key)
	}
	return all
}

const markedConfigMap = "{apiVersion: v1, kind: ConfigMap, metadata: {name: m, annotations: {nodelet.dev/change-secret: db/password}}}\n"

// contentOf returns the application's file after a plan.
func contentOf(plan *Plan, c secretChange) string {
	for _, e := range plan.edits {
		if e.backupOf == "" && e.after != nil {
			return string(e.after)
		}
	}
	return c.installed
}

// deliver replaces the installed file while an agent reads it, and returns the agent's errors.
func (c secretChange) deliver(t *testing.T, text string) (errs string) {
	t.Helper()
	load := func(text string) *Manifest {
		m, err := LoadApp("shop", []byte(text), "shop")
		require.NoError(t, err)
		return m
	}
	f, out := &source.File{Path: t.TempDir()}, make(chan objects.Set, 10)
	if c.survivor != "" && c.installed == "" { // an installed Secret has replaced the survivor
		f.Survivors = func() []*corev1.Secret { return objects.OfType[*corev1.Secret](load(c.survivor).Objects) }
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { _ = f.Run(ctx, out) })
	for _, version := range filter([]string{c.installed, text}, func(s string) bool { return s != "" }) {
		require.NoError(t, atomicfile.Replace(filepath.Join(f.Path, "shop.yaml"), load(version).Data, 0o600))
		require.NoError(t, f.Sync(ctx))
	}
	for _, p := range filter(f.Problems(), func(p objects.Problem) bool { return !p.IsInformational() }) {
		errs = p.Message
	}
	return errs
}

func regenerated(secret func(metadata, password string) string, metadata, others string) secretChange {
	return secretChange{installed: secret(metadata, "hunter-aaaaaa") + others, next: secret(metadata, "hunter-bbbbbb") + others}
}

func TestRegeneratedSecretIsRefused(t *testing.T) {
	old, next := rendered("", "hunter-aaaaaa"), rendered("", "hunter-bbbbbb")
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
			next:      strings.Replace(next, "stringData: {user: app, password: 'hunter-bbbbbb'}", "data: {user: YXBw, password: aHVudGVyLWJiYmJiYg==}", 1) + dataClaim,
		},
		"upgrade hook replaces install hook": {installed: rendered(install, "hunter-aaaaaa") + dataClaim, next: rendered(upgrade, "hunter-bbbbbb") + dataClaim},
		"only an unused copy has the value":  {installed: rendered(install, "hunter-bbbbbb") + old + dataClaim, next: next + dataClaim},
		"beside a kept install hook": {
			installed: old + dataClaim + strings.Replace(rendered(install, "x"), "name: db", "name: key", 1), next: next + dataClaim,
		},
	} {
		for _, app := range []string{"shop", ""} {
			t.Run(name+"/"+app, func(t *testing.T) {
				c := c
				c.options.Secrets.MayChange = keys("db/user", "other/password")
				_, err := c.plan(t, app)
				require.Regexp(t, `(?s)^shop/secret/db .* for password, .* unreadable .* --change-secret db/password\n.*--dry-run=server.*lookup`, err)
				require.NotRegexp(t, "hunter|aHVudGVy", err)

				c.options.Secrets = SecretOptions{OnlyWarn: true}
				plan, err := c.plan(t, app)
				require.NoError(t, err)
				require.Regexp(t, "^apply would refuse this: shop/secret/db [^\n]*$", strings.Join(plan.Warnings, "\n"))

				c.options.Secrets = SecretOptions{MayChange: keys("db/password")}
				plan, err = c.plan(t, app)
				require.NoError(t, err)
				require.Empty(t, plan.Warnings, "--strict accepts a permitted change")
				require.NotContains(t, strings.Join(plan.Notes, "\n"), "--change-secret")

				if app != "" {
					rejection := c.deliver(t, c.next)
					require.Regexp(t, `shop/secret/db .* for password, .* add the line "# nodelet.dev/change-secret: db/password"`, rejection)
					require.NotRegexp(t, "hunter|aHVudGVy", rejection)
					require.Empty(t, c.deliver(t, contentOf(plan, c)), "the agent accepts what apply has written")
				}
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
	require.NoError(t, os.WriteFile(filepath.Join(dir, "secret.yaml"), []byte(rendered("", "hunter-aaaaaa")), 0o600))
	_, err := open(t, dir).Apply([]*Manifest{load("secret.yaml", rendered("", "hunter-bbbbbb")), load("claim.yaml", dataClaim)}, ApplyOptions{})
	require.ErrorContains(t, err, "--change-secret db/password")
}

func TestRefusalNamesEveryChangedKeyOfItsSecret(t *testing.T) {
	c := regenerated(rendered, "", dataClaim)
	c.next = strings.Replace(c.next, "user: app", "user: admin, added: x", 1)
	_, err := c.plan(t, "shop")
	require.ErrorContains(t, err, "--change-secret db/password,db/user\n")
}

func TestOtherSecretChangesAreNotRefused(t *testing.T) {
	old, next := rendered("", "hunter-aaaaaa")+dataClaim, rendered("", "hunter-bbbbbb")+dataClaim
	install, upgrade := asHook("pre-install"), asHook("pre-upgrade")
	correction := regenerated(rendered, install, dataClaim)
	correction.options.InstallOf = func(string) apps.Install {
		return apps.Install{IsInstalling: true, UnusedHooks: []string{"shop/secret/db"}}
	}
	for name, c := range map[string]secretChange{
		"first install":                  {next: next},
		"same value":                     {installed: old, next: old},
		"other length":                   {installed: old, next: rendered("", "hunter-bbbbbbb") + dataClaim},
		"new key":                        {installed: old, next: strings.Replace(old, "user: app", "user: app, empty: '', token: abc", 1)},
		"other namespace":                {installed: rendered("namespace: blog", "hunter-aaaaaa") + dataClaim, next: next},
		"edited level or version":        {installed: old, next: rendered("", "hunter-abbbbb") + dataClaim},
		"mark in a comment":              {installed: old, next: "# nodelet.dev/change-secret: other/key, db/password\r\n" + next},
		"mark on another object":         {installed: old, next: next + "---\n" + markedConfigMap},
		"no claim":                       regenerated(rendered, "", ""),
		"handwritten":                    regenerated(handwritten, "annotations: {helm.sh/resource-policy: keep}", dataClaim),
		"handwritten beside a chart":     regenerated(handwritten, "", strings.Replace(old, "name: db", "name: other", 1)),
		"install hook keeps its value":   regenerated(rendered, install, dataClaim),
		"correction of a failed install": correction,
		"unused copy":                    {installed: rendered(upgrade, "hunter-bbbbbb") + old, next: rendered(upgrade, "hunter-cccccc") + old},
		"upgrade hook looks up its twin": {
			installed: rendered(install, "hunter-aaaaaa") + rendered(upgrade, "hunter-bbbbbb") + dataClaim,
			next:      rendered(install, "hunter-aaaaaa") + rendered(upgrade, "hunter-aaaaaa") + dataClaim,
		},
		"survivor is an install hook":   {survivor: rendered(install, "hunter-aaaaaa"), next: rendered(install, "hunter-bbbbbb") + dataClaim},
		"survivor of another namespace": {survivor: rendered("namespace: blog", "hunter-aaaaaa"), next: next},
		"survivor is replaced already":  {survivor: old, installed: next, next: next},
		"reinstall without a claim":     {survivor: old, next: rendered("", "hunter-bbbbbb")},
	} {
		plan, err := c.plan(t, "shop")
		require.NoError(t, err, name)
		require.Empty(t, c.deliver(t, contentOf(plan, c)), name)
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
		c.options.Secrets.MayChange = keys("db/password")
		plan, err := c.plan(t, "shop")
		require.NoError(t, err)
		require.Contains(t, strings.Join(append(plan.Notes, plan.Warnings...), "\n"), want)
	}
}

func TestMarkStaysWhileItsKeyKeepsTheValue(t *testing.T) {
	c := regenerated(rendered, "", dataClaim)
	c.options.Secrets.MayChange = keys("db/password")
	plan, err := c.plan(t, "shop")
	require.NoError(t, err)
	beforeRotation := c.installed
	c.installed, c.options = contentOf(plan, c), ApplyOptions{}

	plan, err = c.plan(t, "shop")
	require.NoError(t, err)
	require.Empty(t, plan.Diff())

	c.next += "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: new}}\n"
	plan, err = c.plan(t, "shop")
	require.NoError(t, err)
	require.Empty(t, secretChange{installed: beforeRotation}.deliver(t, contentOf(plan, c)), "the agent has missed the rotation")

	c.next = rendered("", "hunter-cccccc") + dataClaim
	_, err = c.plan(t, "shop")
	require.ErrorContains(t, err, "--change-secret db/password", "the mark of the installed file permits nothing")
}

func TestUndoChangesNoValueWithoutPermission(t *testing.T) {
	earlier := "# nodelet.dev/change-secret: db/password\n" + strings.Replace(handwritten("", "leaked"), "user: app", "user: old, gone: x", 1)
	undo := func(o SecretOptions) (values map[string]string, err error) {
		plan, err := secretChange{installed: handwritten("", "renewed"), next: earlier, options: ApplyOptions{Undo: true, Secrets: o}}.plan(t, "shop")
		if err != nil {
			return nil, err
		}
		return source.SecretValues(objects.OfType[*corev1.Secret](plan.Inputs)[0]), nil
	}
	_, err := undo(SecretOptions{})
	require.Regexp(t, "--keep-secrets .* --change-secret db/password,db/user ", err)
	_, err = undo(SecretOptions{MayChange: keys("db/user")})
	require.ErrorContains(t, err, "--change-secret db/password ")
	for want, o := range map[string]SecretOptions{
		"app renewed x": {KeepPresent: true},
		"old renewed x": {KeepPresent: true, MayChange: keys("db/user")},
		"old leaked x":  {MayChange: keys("db/user", "db/password")},
	} {
		values, err := undo(o)
		require.NoError(t, err)
		require.Equal(t, want, values["user"]+" "+values["password"]+" "+values["gone"])
	}
}

func TestUndoKeepsTheValuesOfAGeneratedSecret(t *testing.T) {
	generated := func(hash, password string) string {
		return strings.Replace(handwritten("", password), "name: db", "name: db-"+hash, 1)
	}
	c := secretChange{installed: generated("m87bfthtd5", "renewed"), next: generated("6ct58987ht", "leaked"), options: ApplyOptions{Undo: true}}
	_, err := c.plan(t, "shop")
	require.ErrorContains(t, err, "--change-secret db-6ct58987ht/password ")
	c.options.Secrets.KeepPresent = true
	plan, err := c.plan(t, "shop")
	require.NoError(t, err)
	restored := objects.OfType[*corev1.Secret](plan.Inputs)[0]
	require.Equal(t, "db-6ct58987ht renewed", restored.Name+" "+source.SecretValues(restored)["password"])
}
