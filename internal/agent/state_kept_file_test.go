package agent

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// withVault runs a test after an upgrade of the chart. backup is the content of the file.
func withVault(t *testing.T, test func(s *testAgent, backup []byte)) {
	t.Helper()
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		require.NoFileExists(s, s.keptPath())
		s.sendVault("first")
		s.sendVault("second")
		require.Equal(s, []string{"secret/db", "secret/key"}, s.keptNames())
		backup, err := os.ReadFile(s.keptPath())
		require.NoError(s, err)
		test(s, backup)
	})
}

func TestKeptFileIsWrittenOnlyWhenItsObjectsChange(t *testing.T) {
	withVault(t, func(s *testAgent, _ []byte) {
		before, err := os.Stat(s.keptPath())
		require.NoError(s, err)
		require.Equal(s, os.FileMode(0o600), before.Mode())
		require.NoError(s, os.Link(s.keptPath(), s.keptPath()+".link")) // so that a new file cannot get the same inode
		s.restart()
		s.sendVault("third")
		s.advance(time.Minute)
		after, err := os.Stat(s.keptPath())
		require.NoError(s, err)
		require.True(s, os.SameFile(before, after))

		s.send(objects.FileSource)
		require.NoFileExists(s, s.keptPath())
	})
}

func TestKeptFileIsRestored(t *testing.T) {
	for name, hasStartedBefore := range map[string]bool{"without a state": false, "after the installation has started the agent": true} {
		t.Run(name, func(t *testing.T) {
			withVault(t, func(s *testAgent, backup []byte) {
				if hasStartedBefore {
					s.restartWithFile(nil, true)
					s.send(objects.FileSource)
				}
				s.restartWithFile(backup, !hasStartedBefore)
				s.restart() // before the source has synced
				s.sendVault("third")
				require.Equal(s, []string{"first", "first", "third"}, []string{s.secretValue("key"), s.secretValue("db"), s.secretValue("plain")})
				require.Equal(s, []string{"secret/db", "secret/key"}, s.keptNames())
				require.Empty(s, s.a.Problems())
				info, err := os.Stat(s.keptPath())
				require.NoError(s, err)
				require.Equal(s, os.FileMode(0o600), info.Mode())
			})
		})
	}
}

func TestStaleKeptFileBringsNothingBack(t *testing.T) {
	withVault(t, func(s *testAgent, backup []byte) {
		s.stop()
		key := apps.Key{Kind: objects.Secret, NamespacedName: pod.ParseKey("default/db")}
		_, err := DeleteStoredKept(s.cfg.RootDirectory, agentapi.DeleteKeptRequest{Deletions: []apps.Deletion{{Object: key}}})
		require.NoError(s, err)
		require.Equal(s, []string{"secret/key"}, s.keptNames())
		s.start()
		s.send(objects.FileSource)

		// The agent has crashed after it stored these deletions, and before it wrote the file.
		require.NoError(s, storedKeptHash.Save(s.a.store, hashOfKeptFile(backup)))
		s.restartWithFile(backup, false)
		s.send(objects.FileSource)
		require.Empty(s, s.secretValue("db")+s.secretValue("key"))
		require.NoFileExists(s, s.keptPath())
		require.Empty(s, s.a.Problems())
	})
}

func TestKeptFileIsRestoredOnItsOwnMachine(t *testing.T) {
	withVault(t, func(s *testAgent, backup []byte) {
		s.send(objects.FileSource) // the manifest is removed by accident
		s.restartWithFile(backup, false)
		s.sendVault("second")
		require.Equal(s, []string{"first", "first"}, []string{s.secretValue("key"), s.secretValue("db")})
		require.Empty(s, s.a.Problems())
	})
}

func TestKeptFileThatIsRestoredUnderARunningAgentIsMovedAside(t *testing.T) {
	for _, manifestComesFirst := range []bool{false, true} {
		withVault(t, func(s *testAgent, backup []byte) {
			s.restartWithFile(nil, true)
			s.send(objects.FileSource)
			if manifestComesFirst {
				s.sendVault("other")
				require.NoError(s, os.Remove(s.keptPath()))
			}
			require.NoError(s, os.WriteFile(s.keptPath(), backup, 0o600))
			s.sendVault("other")
			s.advance(2 * time.Minute)
			require.Equal(s, apps.ProblemKeptObjectsAtRisk, s.a.Problems()[0].Kind)
			require.Contains(s, fmt.Sprint(s.events("edge")), "stop the agent before you restore")
			data, err := os.ReadFile(s.a.loop.keptFile.faults.Load().Unused[0])
			require.NoError(s, err)
			require.Equal(s, backup, data)
		})
	}
}

func TestUnusableKeptFileIsMovedAsideAndReported(t *testing.T) {
	for reason, isDamaged := range map[string]bool{"it is damaged": true, "state.db already has the application of secret/db": false} {
		withVault(t, func(s *testAgent, backup []byte) {
			s.restartWithFile(nil, true)
			s.sendVault("other")
			if isDamaged {
				backup = backup[:len(backup)/2]
			}
			s.restartWithFile(backup, false)
			require.Contains(s, fmt.Sprint(s.events("edge")), reason)
			s.restart()
			s.sendVault("other")
			require.Equal(s, "other", s.secretValue("key"))
			require.Equal(s, []string{"secret/key"}, s.keptNames())

			unused := s.a.loop.keptFile.faults.Load().Unused
			require.Len(s, unused, 1)
			require.Contains(s, s.a.Problems()[0].Remedy, "delete "+unused[0])
			data, err := os.ReadFile(unused[0])
			require.NoError(s, err)
			require.Equal(s, backup, data)
			require.NoError(s, os.Remove(unused[0]))
			s.advance(3 * time.Minute)
			require.Empty(s, s.a.Problems())
		})
	}
}

func TestUnwritableKeptFileIsReportedAndWrittenLater(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		require.NoError(s, os.Mkdir(s.keptPath(), 0o700))
		s.sendVault("first")
		require.Equal(s, apps.ProblemKeptObjectsAtRisk, s.a.Problems()[0].Kind)
		require.Contains(s, s.a.Problems()[0].Cause, "it cannot be written")
		require.NoError(s, os.Remove(s.keptPath()))
		s.advance(3 * time.Minute)
		require.Equal(s, []string{"secret/key"}, s.keptNames())
		require.Empty(s, s.a.Problems())
	})
}

func TestUpgradeWritesTheKeptFile(t *testing.T) {
	needs.Long(t)
	withUpgradedMachine(t, "v0.3.0", "applications", func(s *testAgent, _ objects.Set) {
		s.settle()
		require.Subset(s, s.keptNames(), []string{"shop/secret/kept-key", "shop/secret/kept-hook", "shop/secret/kept-dropped-hook"})
		require.NotContains(s, s.keptNames(), "shop/secret/pruned")
		require.NotContains(s, s.keptNames(), "shop/secret/database", "its manifest has it")
	})
}

func TestSurvivingSecretMovesToTheURL(t *testing.T) {
	const manifest = "{apiVersion: v1, kind: Secret, metadata: {name: db, annotations: {helm.sh/resource-policy: keep, %s}}, " +
		"stringData: {k: %s}}\n---\n{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, " +
		"spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}"
	for hook, want := range map[string]string{"": "second", "helm.sh/hook: pre-install": "first"} {
		withAgent(t, fakecri.Options{}, fileAndHTTPSources, func(s *testAgent) {
			send := func(name, origin, value string) {
				list := source.Parse(origin, fmt.Appendf(nil, manifest, hook, value)).Objects
				for _, o := range list {
					o.GetAnnotations()[pod.SourceAnnotation] = name
				}
				s.sendSet(objects.Set{Source: name, Objects: list})
			}
			send(objects.FileSource, "/m/shop.yaml", "first")
			s.send(objects.FileSource)
			s.restart()
			s.send(objects.FileSource)
			require.Equal(s, "first", s.secretValue("db"))

			send(source.HTTPName, "http://site/shop.yaml", "second")
			require.Equal(s, want, s.secretValue("db"))
			s.restart()
			s.send(objects.FileSource)
			require.Equal(s, want, s.secretValue("db"), "while the URL is unreachable")
			send(source.HTTPName, "http://site/shop.yaml", "second")
			require.Equal(s, want, s.secretValue("db"))
		})
	}
}
