package release

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

const claim = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, " +
	"spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}\n---\n"

func secretKey(name string) apps.Key {
	return apps.Key{Kind: objects.Secret, NamespacedName: pod.ParseKey("default/" + name)}
}

func (n *node) delete(deletions ...apps.Deletion) {
	for _, n.inForce = range n.Delete(deletions, time.Unix(1, 0)) {
	}
}

// uninstalled returns a node whose application has been deleted, and has left the Secret db.
func uninstalled() *node {
	n := newNode()
	n.deliver(map[string]string{"/m": seeded("a") + claim + secret("db", keep, "a") + secret("plain", "", "a")})
	n.deliver(nil)
	n.delete(apps.Deletion{Origin: "/m"})
	clear(n.released)
	return n
}

func TestKeptSecretSurvivesOnlyAnApplicationWithAClaim(t *testing.T) {
	mounting := strings.Replace(web("a"), "containers:", "volumes: [{name: d, persistentVolumeClaim: {claimName: data}}], containers:", 1)
	templated := strings.NewReplacer("Deployment", "StatefulSet", "spec: {selector", "spec: {volumeClaimTemplates: [{metadata: {name: d}, "+
		"spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}], selector").Replace(web("a"))
	for manifest, want := range map[string]string{web("a"): "", web("a") + claim: "/m:db=a", mounting: "/m:db=a", templated: "/m:db=a"} {
		for _, isDropped := range []bool{false, true} {
			n := newNode()
			n.deliver(map[string]string{"/m": manifest + secret("db", keep, "a") + secret("key", preInstall, "a")})
			if isDropped {
				n.deliver(map[string]string{"/m": manifest})
			}
			for range 2 {
				n.deliver(nil)
				require.Equal(t, want, n.secrets(), manifest)
				n.restart()
			}
		}
	}
}

func TestReinstallIsAnInstallThatFindsTheSecret(t *testing.T) {
	for _, origin := range []string{"/m", "/new"} {
		n := uninstalled()
		require.Equal(t, []string{"secret/db"}, n.Histories()[0].Kept)
		n.restart()
		require.Equal(t, "secret/key@0 job/seed-b@0", n.deliver(map[string]string{origin: seeded("b")}))
		require.Contains(t, n.secrets(), "/m:db=a")
		n.deliver(nil)
		require.Equal(t, "/m:db=a", n.secrets(), "it needs no claim to stay again")

		n.deliver(map[string]string{"/other": secret("db", "", "b")})
		require.Equal(t, "/other:db=b", n.secrets())
		n.deliver(nil)
		require.Empty(t, n.secrets(), "a manifest has taken it over")
	}
}

func TestReinstallKeepsTheValueOfAnInstallHook(t *testing.T) {
	manifest := func(value string) string { return web("a") + claim + secret("key", preInstall+", "+keep, value) }
	n := newNode()
	n.deliver(map[string]string{"/m": manifest("a")})
	n.deliver(nil)
	n.delete(apps.Deletion{Origin: "/m"})
	clear(n.released)
	for _, value := range []string{"b", "c"} {
		n.deliver(map[string]string{"/m": manifest(value)})
		require.Equal(t, "/m:key=a", n.secrets())
		require.Equal(t, []string{"secret/key"}, printable.Strings(refsOf(n.Backup(nil).Installed)))
		n.restart()
	}
}

func TestSurvivorIsDeletedByName(t *testing.T) {
	for _, isAgentDown := range []bool{false, true} {
		n, deletion := uninstalled(), apps.Deletion{Object: secretKey("db")}
		if isAgentDown {
			n.restart()
		}
		require.Equal(t, []apps.Key{deletion.Object}, n.Keeps([]apps.Deletion{deletion, {Object: secretKey("plain")}}))
		n.delete(deletion)
		require.Empty(t, n.Keeps([]apps.Deletion{deletion}))
		require.Empty(t, n.Backup(nil).All())
		n.restart()
		n.deliver(map[string]string{"/m": web("b")})
		require.Empty(t, n.secrets())
		require.Empty(t, n.unowned)
	}
}

func TestDeletedSurvivorDoesNotReturnWithItsFile(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": web("a") + claim + secret("db", keep, "a")})
	n.deliver(nil)
	n.delete(apps.Deletion{Object: secretKey("db")})
	n.deliver(map[string]string{"/m": web("a") + claim})
	require.Empty(t, n.secrets())
}

func TestSecretSurvivesADeletionWithoutTheAgent(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": seeded("a") + claim + secret("db", keep, "a") + secret("named", keep, "a")})
	n.restart()
	deletions := []apps.Deletion{{Origin: "/m", Object: secretKey("named")}, {Origin: "/m"}}
	n.delete(deletions...)
	require.Equal(t, []apps.Key{secretKey("db")}, n.Survivors(deletions))
	require.Equal(t, []string{"secret/db"}, printable.Strings(refsOf(n.Backup(nil).All())))
	n.restart()
	require.Equal(t, "secret/key@0 job/seed-b@0", n.deliver(map[string]string{"/m": seeded("b")}))
	require.Equal(t, "/m:db=a /m:key=b", n.secrets())
}

func TestRestoredObjectsKeepTheirVersionsThroughTheInstall(t *testing.T) {
	manifest := func(version string) string {
		return strings.Replace(seeded(version), "image:", "envFrom: [{secretRef: {name: key}}], image:", 1) + secret("declared", keep, version)
	}
	old := newNode()
	old.deliver(map[string]string{"/m": manifest("a") + secret("db", keep, "a")})
	old.deliver(map[string]string{"/m": manifest("b")})
	backup := old.Backup(nil)
	require.Equal(t, []string{"secret/db", "secret/key"}, printable.Strings(refsOf(backup.All())))
	require.Equal(t, []objects.SucceededJob{{Kind: "Job", Namespace: "default", Name: "seed-b"}}, backup.Jobs, "the upgrade has ignored it")
	backup.Jobs = nil // they are restored to the workloads

	for _, origin := range []string{"/m", "/renamed"} {
		n := newNode()
		n.LoadUnowned(Restored(backup))
		n.deliver(nil)
		require.True(t, backup.Equal(n.Backup(nil)), "the objects wait for their manifest")
		n.failing = true // nothing has read the key here, so it would count as a value that the next release may correct
		for _, version := range []string{"c", "d"} {
			n.restart()
			require.Equal(t, "secret/key@0 job/seed-"+version+"@0", n.deliver(map[string]string{origin: manifest(version)}))
			require.Equal(t, strings.ReplaceAll("@:db=a @:declared="+version+" @:key=a", "@", origin), n.secrets())
		}
		require.Empty(t, n.unowned)
		require.Len(t, n.Backup(nil).Installed, 2)
	}
}
