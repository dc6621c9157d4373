package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/stretchr/testify/require"
	"k8s.io/client-go/util/cert"

	"nodelet.dev/nodelet/internal/test/controlplane"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// guidesTestedElsewhere names what tests the subject of each guide whose opening TestRealGuideExamples cannot run.
var guidesTestedElsewhere = map[string]string{
	"network-policies": "TestRealNetworkPolicyGuide",
	"application":      "TestRealOwnApplication",
	"tutorial":         "TestRealTutorial",
	"installation":     "make test-vm",
	"configuration":    "make test-vm",
	"secrets":          "TestRealRecipes",
	"backup":           "TestRealRecipes, TestRealPostgresKeepsEveryRow, TestRealNightlyBackup, TestRealSQLiteBackup and make test-interop",
	"databases":        "TestInteropPostgresUpgrade and TestRealDatabaseSidecar",
	"sidecars":         "TestRealCanaryGuide",
	"fleet":            "TestRealFleetGuide and TestInteropFleetChart",
	"helm":             "TestInteropPostgreSQLChart",
	"upgrading":        "make test-vm",
	"ingress":          "TestInteropTraefikChart",
	"https":            "TestInteropHTTPSGuide",
	"kubectl":          "TestRealKubectl",
	"clusters":         "make test-kubeadm",
	"csi":              "make test-conformance SPECS=storage",
	"embedding":        "TestRealEmbeddingGuide",
	"performance":      "make bench",
}

var pagesWithoutSteps = []string{
	"README", "commands", "settings", "glossary", "problems", "differences", "cluster-nodes", "alternatives",
}

// guideSection returns the text below a heading of a page, up to the next heading of that level.
func guideSection(t *testing.T, page, heading string) string {
	t.Helper()
	_, rest, found := strings.Cut(page, "\n## "+heading+"\n")
	require.True(t, found, "no section %q", heading)
	section, _, _ := strings.Cut(rest, "\n## ")
	return section
}

// readerRuntime returns one containerd version, with Debian's programs under the names of the official images.
func readerRuntime(t *testing.T) *testenv.Containerd {
	t.Helper()
	c := testenv.ForTest(t, testenv.Flavors(t)[0]) // two nodes would compete for the ports of the examples
	nginx, err := testenv.OfficialNginx(t.Context())
	require.NoError(t, err)
	postgres, err := testenv.OfficialPostgres(t.Context())
	require.NoError(t, err)
	newer, err := mutate.CreatedAt(nginx, v1.Time{Time: time.Now()}) // another image ID
	require.NoError(t, err)
	images := map[string]v1.Image{}
	for name, image := range map[string]v1.Image{
		"nginx:1.27": nginx, "nginx:1.28": newer, "postgres:17": postgres, "postgres:17.2": postgres,
		"busybox:1.36": busybox(t, "1.36"), "busybox:1.37": busybox(t, "1.37"), "busybox:1.37-musl": busybox(t, "1.37-musl"),
	} {
		images["docker.io/library/"+name] = image
	}
	require.NoError(t, c.Import(t.Context(), images))
	return c
}

// importProgram gives one of Debian's programs, with BusyBox, the name of a public image.
func importProgram(t *testing.T, c *testenv.Containerd, name, program string) {
	t.Helper()
	needs.Program(t, "/usr/bin/"+program, program)
	image, err := testenv.ImageWithPrograms(t.Context(), program, "/usr/bin/"+program)
	require.NoError(t, err)
	require.NoError(t, c.Import(t.Context(), map[string]v1.Image{"docker.io/" + name: image}))
}

// readerNode returns a started node on a readerRuntime.
func readerNode(t *testing.T) *tutorialNode {
	t.Helper()
	return startReader(t, newNode(t, binary(t), readerRuntime(t).Endpoint()))
}

// startReader starts a node's agent, and gives its reader the examples and an empty working directory.
func startReader(t *testing.T, n *node) *tutorialNode {
	t.Helper()
	examples, err := filepath.Abs(filepath.Join(repoRoot, "testdata", "examples"))
	require.NoError(t, err)
	n.start()
	n.eventually("the agent responds", func() bool { return n.pods() != nil })
	return &tutorialNode{node: n, examples: examples, workDir: t.TempDir(), ids: transcriptIDs{}}
}

// followAll runs the console blocks of a text.
func (n *tutorialNode) followAll(text string) {
	n.t.Helper()
	for _, step := range tutorialSteps(n.t, text) {
		n.follow(step)
	}
}

func TestRealOwnApplication(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	if !inPrivateNetns(t) {
		return
	}
	n, page := readerNode(t), editedFile(t, "../../../docs/application.md")
	requireManifestsShown(t, page, filepath.Join(n.examples, "application"))
	start, rest, _ := strings.Cut(page, "\n## Update it\n")
	n.followAll(start)

	daily := dailyCommands(page)
	rows := []struct{ compose, output string }{
		{"up -d", "deployment/web successfully rolled out"},
		{"ls", `(?m)^shop .*nginx:1\.27`},
		{"ps", `db-0 +1/1 +Running`},
		{"stats", `db-0`},
		{"logs", "ready to accept connections"},
		{"exec db psql", `shop +\| postgres`},
		{"run --rm", "db:5432 - accepting connections"},
		{"cp db:FILE .", `^$`},
		{"cp FILE db:", `^$`},
	}
	require.Len(t, daily, len(rows)+6, "the commands that change pods or images run later")
	for _, row := range rows {
		require.Regexp(t, row.output, n.mustRun(daily[row.compose]), row.compose)
	}
	n.mustRun("nodelet exec db-0 -- cmp /tmp/pg_hba.conf /var/lib/postgresql/data/pg_hba.conf")

	require.Contains(t, rest, "$ sudo "+daily["down"]+"\n")
	releases, deletion, _ := strings.Cut(rest, "\n## Delete it\n")
	n.followAll(releases)
	n.mustRun("sed -i s/busybox:1.37/nginx:1.27/ shop.yaml && " + daily["up -d"])
	n.runChangingCommands(daily)
	n.leaveClaimCopies(daily["up -d"])
	require.NotContains(t, n.mustRun("nodelet logs db-0 --history"), `role "root" does not exist`, "the probe names a role")

	n.followAll(deletion)
	require.Empty(t, n.claimDirs("*"))
}

// runChangingCommands runs the daily commands that change the pods or the images of the shop.
func (n *tutorialNode) runChangingCommands(daily map[string]string) {
	t := n.t
	t.Helper()
	const webProcess = "nodelet exec web-0 -- cut -d' ' -f22 /proc/1/stat" // its start time
	before := n.mustRun(webProcess)
	n.mustRun(daily["restart web"])
	require.NotEqual(t, before, n.mustRun(webProcess))

	n.mustRun(daily["stop"])
	require.Regexp(t, `(?s)web-0 +0/1 +Stopped.*db-0 +0/1 +Stopped`, n.mustRun("nodelet status"))
	n.mustRun(daily["start"])
	n.follow(tutorialStep{"curl http://192.0.2.7:8080", "Welcome to the shop\n"})

	n.mustRun(`sed -i '/selector: {matchLabels: {app: web}}/i\  replicas: 3' shop.yaml && ` + daily["up -d --scale web=3"])
	require.Regexp(t, `web-2 +1/1 +Running`, n.mustRun(daily["ps"]))

	registry, err := testenv.NewRegistry(t.Context())
	require.NoError(t, err)
	defer func() { require.NoError(t, registry.Close()) }()
	image, err := registry.Push(t.Context(), "web:2", busybox(t, "pulled"))
	require.NoError(t, err)
	command, _, found := strings.Cut(daily["pull"], "nginx:")
	require.True(t, found)
	n.mustRun(command + image)
	require.Contains(t, n.mustRun("nodelet images"), registry.Address()+"/web ")
}

// leaveClaimCopies releases a bad and a good image of the shop's database, which leave displaced data and a copy.
func (n *tutorialNode) leaveClaimCopies(apply string) {
	t := n.t
	t.Helper()
	out, code := n.runLine("sed -i '0,/postgres:17/s//busybox:1.37/' shop.yaml && " + apply)
	require.Equal(t, exitFailure, code, out)
	n.follow(tutorialStep{`sudo nodelet exec db-0 -- psql -U postgres shop -Atc "select apples from stock"`, "42\n"})
	n.mustRun("sed -i s/busybox:1.37/postgres:17.2/ shop.yaml && " + apply)
	require.Len(t, n.claimDirs("data-db-0.failed-*"), 1)
	require.Len(t, n.claimDirs("data-db-0.copy-*"), 1)
}

// claimDirs returns the paths that match a pattern in the directory of the default namespace's claims.
func (n *tutorialNode) claimDirs(pattern string) []string {
	n.t.Helper()
	paths, err := filepath.Glob(filepath.Join(n.dir, "root", "claims", "default", pattern))
	require.NoError(n.t, err)
	return paths
}

// dailyCommands maps each Compose command in the table of a page to the first nodelet command of its row.
func dailyCommands(page string) map[string]string {
	_, table, _ := strings.Cut(page, "\n### Daily commands\n")
	commands := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `(.+?)` \\|.*?`(nodelet .+?)`").FindAllStringSubmatch(table, -1) {
		commands[row[1]] = row[2]
	}
	return commands
}

// mustRun runs a command line that must succeed, and returns its output.
func (n *tutorialNode) mustRun(line string) string {
	n.t.Helper()
	require.NotEmpty(n.t, line)
	out, code := n.runLine(line)
	require.Zero(n.t, code, "%s: %s", line, out)
	return out
}

// TestRealRecipes runs the guide on Secrets, and then the sections of other guides that continue the same application or need kubectl.
func TestRealRecipes(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	tools := controlplane.FindForTest(t, repoRoot)
	if !inPrivateNetns(t) {
		return
	}
	n := readerNode(t)
	delivery := editedFile(t, "../../../docs/delivery.md")
	page := editedFile(t, "../../../docs/secrets.md") + guideSection(t, editedFile(t, "../../../docs/pods.md"), "Use an env file") +
		guideSection(t, delivery, "Set one tag in several places")
	page = strings.ReplaceAll(page, "$ kubectl", "$ "+filepath.Join(tools, "kubectl"))
	backup := editedFile(t, "../../../docs/backup.md", "/var/lib/nodelet/claims", filepath.Join(n.dir, "root", "claims"))
	backup = guideSection(t, backup, "Back up a database every night")
	certificate, key, err := cert.GenerateSelfSignedCertKey("shop.test", nil, nil)
	require.NoError(t, err)
	for name, text := range map[string]string{"tls.crt": string(certificate), "tls.key": string(key)} {
		require.NoError(t, os.WriteFile(filepath.Join(n.workDir, name), []byte(text), 0o600))
	}
	n.writeManifests(page + backup)
	n.followAll(page)
	require.Equal(t, "new-secret\n", n.mustRun(`nodelet exec db-0 -- sh -c 'echo $POSTGRES_PASSWORD'`), "the database has restarted too")
	require.Regexp(t, `(?m)^postgres +Running .*postgres:17\.2\s`, n.mustRun("nodelet status db-0"), "the tag from Kustomize runs")

	const insert = `nodelet exec db-0 -- psql -U postgres shop -c "insert into stock values (42)"`
	require.Contains(t, editedFile(t, "../../../docs/application.md"), insert, "the reader has this row")
	n.mustRun(insert)
	n.followAll(backup)
	tables := n.mustRun(`nodelet exec db-0 -- psql -U postgres shop -Atc "select relname from pg_stat_user_tables"`)
	require.Equal(t, "stock\n", tables, "the migration's table is gone")
	n.follow(tutorialStep{"curl http://192.0.2.7:8080", "Welcome to the shop\n"})
}

// writeManifests writes the manifests of a page to the working directory. The first line of each names its file.
func (n *tutorialNode) writeManifests(page string) {
	n.t.Helper()
	for _, manifest := range fencedBlocks(page, "yaml") {
		if strings.Contains(manifest, "kind: NodeletConfiguration") {
			continue
		}
		name := regexp.MustCompile(`^# ([\w./]+\.yaml)\n`).FindStringSubmatch(manifest)
		require.NotNil(n.t, name, "a manifest has no name: %s", manifest)
		require.NoError(n.t, os.WriteFile(filepath.Join(n.workDir, name[1]), []byte(manifest), 0o600))
	}
}

// TestRealGuideExamples runs what each guide shows before its first heading.
func TestRealGuideExamples(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	if !inPrivateNetns(t) {
		return
	}
	files, err := filepath.Glob("../../../docs/*.md")
	require.NoError(t, err)
	n := readerNode(t)
	for _, file := range files {
		topic := strings.TrimSuffix(filepath.Base(file), ".md")
		if guidesTestedElsewhere[topic] != "" || slices.Contains(pagesWithoutSteps, topic) {
			continue
		}
		t.Log(file)
		opening, _, _ := strings.Cut(editedFile(t, file), "\n## ")
		n.workDir = t.TempDir()
		n.writeManifests(opening)
		n.followAll(opening)
		n.reset()
	}
}

// TestRealCanaryGuide runs the opening of the sidecar guide, and takes its canary rollout to both endings.
func TestRealCanaryGuide(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	if !inPrivateNetns(t) {
		return
	}
	n, page := readerNode(t), editedFile(t, "../../../docs/sidecars.md")
	opening, _, _ := strings.Cut(page, "\n## ")
	n.writeManifests(opening)
	n.followAll(opening)

	canary, endings, _ := strings.Cut(guideSection(t, page, "Canary rollouts"), "\nIf that pod works")
	finish, cancel, _ := strings.Cut(endings, "\nTo cancel")
	for _, ending := range []struct{ text, image string }{{cancel, "busybox:1.37"}, {finish, "busybox:1.37-musl"}} {
		n.followAll(canary)
		n.followAll(ending.text)
		for _, pod := range []string{"web-0", "web-1", "web-2"} {
			require.Regexp(t, `(?m)^monitor +Running .*`+regexp.QuoteMeta(ending.image)+`\s`, n.mustRun("nodelet status "+pod))
		}
	}
}

// TestRealIPv6Forwarder publishes the Service from the opening of its guide over IPv6 too.
func TestRealIPv6Forwarder(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	if !inPrivateNetns(t) {
		return
	}
	runShell(t, "ip address add 2001:db8::7/64 dev lan0 nodad")
	c := readerRuntime(t)
	importProgram(t, c, "alpine/socat:1.8.0.3", "socat")
	n, page := startReader(t, newNode(t, binary(t), c.Endpoint())), editedFile(t, "../../../docs/services.md")
	opening, _, _ := strings.Cut(page, "\n## ")
	steps := opening + guideSection(t, page, "IPv6")
	n.writeManifests(steps)
	n.followAll(steps)

	// A Service gets no port on which a host program listens, so this order is that of a boot on which the forwarder starts first.
	n.mustRun("nodelet delete --force -f web.yaml")
	n.awaitGone("web")
	n.followAll(opening)
}

// reset deletes what an example has installed, and its claims.
func (n *tutorialNode) reset() {
	n.t.Helper()
	n.mustRun(fmt.Sprintf(`for f in %q/*.yaml; do [ ! -e "$f" ] || nodelet delete --force -f "$f" || exit; done`, n.manifests))
	n.eventually("no pod is left", func() bool { pods := n.pods(); return pods != nil && len(pods) == 0 })
	require.NoError(n.t, os.RemoveAll(filepath.Join(n.dir, "root", "claims", "default")))
}
