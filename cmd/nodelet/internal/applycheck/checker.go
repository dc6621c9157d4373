package applycheck

import (
	"context"
	"errors"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/agent"
	"nodelet.dev/nodelet/internal/agent/restarts"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/references"
	releasestage "nodelet.dev/nodelet/internal/controller/release"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// Checker checks one apply.
type Checker struct {
	agent     *client.Client
	config    *config.Configuration
	histories installedHistories
	rollouts  installedRollouts
}

// New returns a Checker. It queries the agent only when a check needs the answer.
func New(ctx context.Context, agent *client.Client, c *config.Configuration) *Checker {
	return &Checker{
		agent: agent, config: c, histories: newInstalledHistories(ctx, agent), rollouts: newInstalledRollouts(ctx, agent, c.StaticPodPath),
	}
}

// Options describe an apply.
type Options struct {
	// App, Prune, PruneApp, IsPiped and Undo are those of [manifests.ApplyOptions].
	App                            string
	Prune, PruneApp, IsPiped, Undo bool
	// ChangeSecrets are the keys of Secrets whose values may change.
	ChangeSecrets []source.SecretKey
	// KeepSecrets makes an undo keep the present values of the other keys.
	KeepSecrets bool
	// IsDiff means that the plan is only shown, so a regenerated Secret gets a warning instead of a refusal.
	IsDiff bool
	// NoteEarlierBuilds adds a note for each workload that keeps running an earlier build of an imported tag.
	NoteEarlierBuilds bool
	// NoteRestarts adds a note for each workload that would restart.
	NoteRestarts bool
}

// InputProblems returns the notes and warnings from loading the inputs.
func InputProblems(inputs []*manifests.Manifest) (notes, warnings []string) {
	dropRollbackVolumeWarnings(inputs)
	for _, in := range inputs {
		for _, p := range in.Problems {
			if !p.Warning() {
				notes = append(notes, p.Message)
			}
		}
		warnings = append(warnings, objects.WarningMessages(in.Problems)...)
	}
	return notes, warnings
}

// Plan returns the changes that install the inputs, with the notes and warnings of all checks, or an error if a check refuses them.
func (c *Checker) Plan(ctx context.Context, dir *manifests.Dir, inputs []*manifests.Manifest, o Options) (*manifests.Plan, error) {
	check := references.Checker{
		Directories: c.predictDirectories, NamespaceLabels: func() map[string]map[string]string { return c.config.NamespaceLabels },
	}
	plan, err := dir.Apply(inputs, manifests.ApplyOptions{
		App: o.App, Prune: o.Prune, PruneApp: o.PruneApp, IsPiped: o.IsPiped, Undo: o.Undo, PodAPIAccess: c.config.PodAPIAccess,
		IsReleaseFailing: c.rollouts.isReleaseFailing, HasFailed: c.rollouts.hasFailed, Releases: c.Releases(), InstallOf: c.histories.installOf,
		CheckReferences: check.Broken, JoinsCluster: c.config.JoinsCluster(),
		Secrets: manifests.SecretOptions{
			MayChange: o.ChangeSecrets, KeepPresent: o.KeepSecrets, Survivors: agent.UninstalledSecrets(c.config.RootDirectory), OnlyWarn: o.IsDiff,
			Held: sync.OnceValue(func() []*corev1.Secret { return c.heldSecrets(ctx) }),
		},
	})
	if err != nil {
		return nil, err
	}
	sets := sync.OnceValue(func() sidecarSetPrediction { return c.predictSidecarSets(ctx, plan) })
	before := c.podsOf(plan.Installed, func() []*kruise.SidecarSet { return sets().before })
	after := c.podsOf(slices.Concat(plan.Inputs, plan.Kept), func() []*kruise.SidecarSet { return sets().after })
	err = errors.Join(admitSidecarSets(plan, sets), admitPods(plan, before, after), c.admitRollbackVolumes(plan, after), admitObjects(plan))
	if !o.Undo { // an earlier release must always be able to return
		err = errors.Join(err, c.admitPolicies(ctx, plan))
	}
	if err != nil {
		return nil, err
	}
	warnMissingPullSecrets(inputs, plan)
	warnUnservedHostPorts(ctx, c.config, plan)
	warnTakenPorts(ctx, c.agent, c.config, plan)
	if o.NoteEarlierBuilds {
		c.noteEarlierBuilds(ctx, plan)
	}
	if o.NoteRestarts {
		c.noteRestarts(plan)
	}
	return plan, nil
}

// heldSecrets returns nil without an agent, so that the files count.
func (c *Checker) heldSecrets(ctx context.Context) []*corev1.Secret {
	ctx, cancel := context.WithTimeout(ctx, client.GlanceTimeout)
	defer cancel()
	held, _ := c.agent.HeldSecrets(ctx)
	return held
}

// Releases returns the agent's knowledge of earlier releases, which an undo needs too.
func (c *Checker) Releases() *manifests.Releases {
	return &manifests.Releases{HistoryOf: c.histories.historyOf, Digest: releasestage.ManifestDigest}
}

// noteRestarts names the workloads that an apply would restart. The prediction assumes that the pods run the installed manifests, so
// it also names the applied workloads that are known to run something else.
func (c *Checker) noteRestarts(plan *manifests.Plan) {
	notes := restarts.Notes(plan.Installed, slices.Concat(plan.Inputs, plan.Kept), c.config.NamespaceLabels)
	if len(notes) == 0 {
		return
	}
	rollouts, _ := c.rollouts() // without an answer, no workload is known to be rolled back
	for _, o := range plan.Inputs {
		if ref := manifests.Ref(objects.RefOf(o)); rollouts[ref].Reason == apps.ReasonRolledBack {
			notes = append(notes, ref.String()+" is rolled back, but the prediction starts from its installed manifest; "+
				"a revert restarts no pod that runs the previous version")
		}
	}
	plan.Notes = append(plan.Notes, notes...)
}
