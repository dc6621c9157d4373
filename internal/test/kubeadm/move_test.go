package kubeadm

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/testenv"
)

const (
	// insertRow prints a new ID once its row is committed. nodelet exec reaches the pod before and after the move.
	insertRow = `nodelet exec db-0 -- psql -U postgres shop -qAtc 'insert into orders default values returning id'`
	// readerShell starts each block of the guide in the reader's home directory, where kubectl finds the cluster's kubeconfig.
	readerShell = "cd; unset KUBECONFIG\n"
)

// TestKubeadmMovesApplications runs "Move your applications to a cluster" of the cluster guide on the worker, while one client
// writes to the shop's database and another requests its published port.
func TestKubeadmMovesApplications(t *testing.T) {
	selected, err := regexp.MatchString(*selectedSteps, "move")
	require.NoError(t, err)
	if filepath.Base(*kubeletPath) != "nodelet" || !selected {
		t.Skip("run it with make test-kubeadm RUN=move")
	}
	s := newTestCluster(t, *kubeletPath)
	defer s.describeFailure() // in a cleanup, the context would be canceled
	steps := s.moveSteps()
	s.prepareClusterForMove()
	s.startStandaloneShop()

	getPage := fmt.Sprintf("ip netns exec lan curl -sSf --max-time 1 http://%s:8080", s.Worker.Address)
	writer, visitor := s.repeatOnWorker(insertRow), s.repeatOnWorker(getPage)
	defer writer.Stop()
	defer visitor.Stop()
	s.awaitAnswers(writer, visitor)
	s.follow(steps[0], steps[1], steps[2])
	// The cluster's own nodes already reach the new Service, which has no pod yet.
	s.await("failed", "curl -s --max-time 1 http://%s:8080 || echo failed", s.Worker.Address)
	s.awaitAnswers(writer, visitor)
	require.NoError(t, writer.Counts().FirstError, "the database serves until step 4")
	require.NoError(t, visitor.Counts().FirstError, "the port answers until step 4")
	s.follow(steps[3])
	require.Empty(t, s.runOn(s.Worker, "ctr --namespace k8s.io tasks list -q"), "a container still runs when the machine joins")
	s.follow(steps[4])
	s.awaitAnswers(writer, visitor)
	writes, visits := writer.Stop(), visitor.Stop()
	t.Logf("outage: %s of the database and %s of the port; %d writes were acknowledged",
		writes.Outage.Round(time.Second), visits.Outage.Round(time.Second), len(writes.Answers))

	require.Equal(t, []string{"Welcome to the shop"}, slices.Collect(maps.Keys(visits.Answers)))
	s.requireNoLostWrite(writes)
	// PostgreSQL logs this only if the previous server had closed the directory. Otherwise it logs "was interrupted".
	require.Contains(t, s.runAsAdmin("kubectl logs db-0"), "database system was shut down at")
	require.Equal(t, "0", s.runAsAdmin("kubectl get pod db-0 -o jsonpath={.status.containerStatuses[0].restartCount}"))
	require.Equal(t, s.password, s.runAsAdmin("kubectl get secret generated -o jsonpath={.data.password} | base64 -d"))
	podCIDR := netip.MustParsePrefix(s.runAsAdmin("kubectl get node %s -o jsonpath={.spec.podCIDR}", s.Worker.Name))
	podIP := netip.MustParseAddr(s.runAsAdmin("kubectl get pod db-0 -o jsonpath={.status.podIP}"))
	require.True(t, podCIDR.Contains(podIP), "%s is outside the cluster's network %s", podIP, podCIDR)
	// The database accepts the password that the web server gets from the cluster. The Job migrate cannot show that, because it
	// waits for the name db, and the cluster has no DNS.
	require.Equal(t, "1", s.runAsAdmin(`password=$(kubectl exec deployment/web -- sh -c 'echo $DATABASE_PASSWORD')
		kubectl exec db-0 -- env PGPASSWORD="$password" psql -h %s -U postgres -Atc 'select 1'`, podIP))
	// The kubelet removes the old pods, although their network is gone.
	s.runOn(s.Worker, `timeout 60 sh -c 'until status=$(nodelet status) && ! echo "$status" | grep Terminating; do sleep 1; done'`)

	s.returnToStandalone(writes)
}

// moveSteps returns the sh blocks of each numbered step of the guide, with only these substitutions:
//
//   - The worker's name and address replace those of the example.
//   - sudo is dropped, because the commands run as root.
//   - apt does nothing, because the nodes have no network. They already have kubeadm and the link from kubelet to nodelet.
//   - kubeadm join gets the flag that it needs on a host with cgroup v1, if any.
func (s *testCluster) moveSteps() (steps [][]string) {
	s.Helper()
	guide, err := os.ReadFile("../../../docs/clusters.md")
	require.NoError(s, err)
	_, section, _ := strings.Cut(string(guide), "\n## Move your applications to a cluster\n")
	section, _, _ = strings.Cut(section, "\n## ")
	section = strings.NewReplacer("edge1", s.Worker.Name, "192.0.2.7", s.Worker.Address, "sudo apt ", "true ", "sudo ", "",
		"--print-join-command)", "--print-join-command)"+s.preflightFlag()).Replace(section)
	block := regexp.MustCompile("(?s)```sh\n(.*?)```")
	for _, text := range regexp.MustCompile(`\n### \d\. `).Split(section, -1)[1:] {
		var blocks []string
		for _, match := range block.FindAllStringSubmatch(text, -1) {
			blocks = append(blocks, match[1])
		}
		steps = append(steps, blocks)
	}
	require.Len(s, steps, 5)
	return steps
}

// follow runs steps of the guide on the worker. Each command must succeed.
func (s *testCluster) follow(steps ...[]string) {
	s.Helper()
	for _, block := range slices.Concat(steps...) {
		s.Logf("%s%s", block, s.runOn(s.Worker, "%sexec 2>&1\n%s", readerShell, block))
	}
}

// prepareClusterForMove starts a cluster without the worker, and gives the worker's kubectl access to it. The cluster has a default
// StorageClass, which must not keep the claim from its volume.
func (s *testCluster) prepareClusterForMove() {
	s.Helper()
	_, err := s.Init(s.ctx)
	require.NoError(s, err)
	s.copyTestdata()
	s.runAsAdmin("kubectl apply -f /testdata/default-class.yaml")
	require.NoError(s, s.Worker.WriteFile(s.ctx, "/root/.kube/config", s.runAsAdmin("cat /etc/kubernetes/admin.conf")))
}

// startStandaloneShop runs the manual's application on the worker, beside a Secret for which shop.yaml has another value,
// as if a chart had been rendered again. The network namespace lan is a client on the worker's network that has no kube-proxy.
func (s *testCluster) startStandaloneShop() {
	s.Helper()
	nginx, err := testenv.OfficialNginx(s.ctx)
	require.NoError(s, err)
	postgres, err := testenv.OfficialPostgres(s.ctx)
	require.NoError(s, err)
	require.NoError(s, s.Worker.importImages(s.ctx, map[string]v1.Image{
		"docker.io/library/nginx:1.27": nginx, "docker.io/library/postgres:17": postgres,
	}))
	for source, target := range map[string]string{
		"../../../testdata/examples/application/shop.yaml": "/root/shop.yaml", "testdata/standalone.yaml": "/etc/nodelet/config.yaml",
	} {
		text, err := os.ReadFile(source)
		require.NoError(s, err)
		require.NoError(s, s.Worker.WriteFile(s.ctx, target, string(text)))
	}
	s.runOn(s.Worker, `ip netns add lan
		ip link add lan0 type veth peer name eth0 netns lan
		ip address add 198.51.100.1/24 dev lan0; ip link set lan0 up
		ip -n lan address add 198.51.100.2/24 dev eth0; ip -n lan link set eth0 up; ip -n lan route add default via 198.51.100.1
		mkdir -p /etc/nodelet/manifests /etc/cni/net.d`)
	s.startStandalone()
	s.runOn(s.Worker, `kubectl create secret generic generated --from-literal=password=%s --dry-run=client -o yaml --kubeconfig /dev/null |
			nodelet apply --name generated -f -
		nodelet apply --name shop -f /root/shop.yaml --wait --timeout %s
		nodelet exec db-0 -- psql -U postgres shop -c 'create table orders (id serial)'
		echo '---
{apiVersion: v1, kind: Secret, metadata: {name: generated}, stringData: {password: rendered-again}}' >> /root/shop.yaml`,
		s.password, waitTimeout)
}

func (s *testCluster) startStandalone() {
	s.Helper()
	s.runOn(s.Worker, `nodelet setup --yes
		systemctl enable --now nodelet
		timeout 60 sh -c 'until nodelet claims; do sleep 0.2; done'`)
}

// returnToStandalone checks that kubeadm reset keeps the moved data, and that the standalone agent has kept its drain. The reset leaves
// the rules of kube-proxy and the cluster's CNI configuration.
func (s *testCluster) returnToStandalone(writes testenv.Counts) {
	s.Helper()
	s.runOn(s.Worker, `kubeadm reset --force
		nft delete table ip kube-proxy
		rm /etc/cni/net.d/*
		mv -T /srv/claims/default /var/lib/nodelet/claims/default`)
	s.startStandalone()
	require.Contains(s, s.runOn(s.Worker, "nodelet status"), "Drained")
	s.runOn(s.Worker, "nodelet undrain; timeout 60 sh -c 'until nodelet exec db-0 -- pg_isready; do sleep 0.5; done'")
	s.requireNoLostWrite(writes)
}

// repeatOnWorker runs a script on the worker a few times a second, and counts its outputs.
func (s *testCluster) repeatOnWorker(script string) *testenv.CountingClient {
	return testenv.StartCountingClient(s.ctx, func(ctx context.Context) (string, error) {
		return s.Worker.Run(ctx, "sleep 0.2; "+script)
	})
}

// awaitAnswers waits until each client has had another successful request.
func (s *testCluster) awaitAnswers(clients ...*testenv.CountingClient) {
	s.Helper()
	for _, client := range clients {
		before := client.Counts().Answers
		answered := testenv.Poll(waitTimeout, 100*time.Millisecond, func() bool { return !maps.Equal(before, client.Counts().Answers) })
		require.True(s, answered, "no request succeeds; the first error was %v", client.Counts().FirstError)
	}
}

// requireNoLostWrite checks that the database has each acknowledged row. An ID that was issued twice reveals a lost row too.
func (s *testCluster) requireNoLostWrite(writes testenv.Counts) {
	s.Helper()
	rows := strings.Fields(s.runOn(s.Worker, "nodelet exec db-0 -- psql -U postgres shop -Atc 'select id from orders'"))
	for id, count := range writes.Answers {
		require.Contains(s, rows, id)
		require.Equal(s, 1, count, "ID %s was issued more than once", id)
	}
}
