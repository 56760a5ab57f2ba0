//go:build system || soak

package servicetest

import (
	"context"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// TestChartPods installs the chart as docs/operations/running.md describes, and runs its pods.
func TestChartPods(t *testing.T) {
	tiertest.Soak(t)
	installedPath(t, "helm/bin/helm")
	if os.Getuid() != 0 {
		t.Skip("namespaces require root")
	}
	image, store := buildContainerImage(t), startMinIO(t)
	t.Run("embedded", func(t *testing.T) { checkChartWithEmbeddedServer(t, newChartLedger(t, image, store)) })
	t.Run("rollback", func(t *testing.T) { checkChartWithRolledBackVolume(t, newChartLedger(t, image, store)) })
	t.Run("external", func(t *testing.T) { checkChartWithNATSCluster(t, newChartLedger(t, image, store)) })
}

// A chartLedger is a release, with the files from which its owner installs it.
type chartLedger struct {
	*helmRelease
	source      *testNode // never served
	cards       *cardService
	service     *relay // in front of cards
	contract    string
	backup      string
	environment map[string]string
}

func newChartLedger(t *testing.T, image containerImage, store apiClient) *chartLedger {
	release := &helmRelease{kubelet: &kubelet{t: t, image: image, secrets: map[string]map[string]string{}}}
	l := &chartLedger{helmRelease: release, source: newNode(t, nil), cards: &cardService{}}
	l.service = newRelay(t, l.cards, nil)
	l.contract = editContract(t, readBundledContract(t, "card-payment"), cardServiceURL, l.service.url) + "\npayload: protected\n"
	l.backup = "s3://private/" + t.Name()
	l.reachable = []string{strings.TrimPrefix(store.base, "http://"), strings.TrimPrefix(l.service.url, "http://")}
	l.environment = map[string]string{"EFFECTD_ROOT_KEY": strings.Repeat("a", 32), "AWS_ENDPOINT_URL": store.base, "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_ACCESS_KEY_ID": s3Secrets["S3_ACCESS_KEY_ID"], "AWS_SECRET_ACCESS_KEY": s3Secrets["S3_SECRET_ACCESS_KEY"]}
	l.setEnvironment(nil)
	l.secrets["effectd-operations"] = map[string]string{"PAYMENTS_KEY": cardServiceAPIKey}
	return l
}

// setEnvironment writes the Secret of environment variables, with some of them replaced.
func (l *chartLedger) setEnvironment(replaced map[string]string) {
	data := maps.Clone(l.environment)
	maps.Copy(data, replaced)
	l.secrets["effectd-environment"] = data
}

func (l *chartLedger) sourceFile(name string) string { return filepath.Join(l.source.dir, name) }

func (l *chartLedger) install(flags ...string) {
	l.t.Helper()
	l.upgrade(append([]string{"--set", "allowPlaintext=true,createLedger=true,settings.backup_every=1s,settings.backup=" + l.backup,
		"--set-file", "rules.policy=" + l.sourceFile("policy.cedar"), "--set-file", "rules.users=" + l.sourceFile("users.yaml"),
		"--set-file", "rules.operations.card-payment=" + writeFile(l.t, l.source.dir, "card-payment.yaml", l.contract)}, flags...)...)
}

func (l *chartLedger) openProducer(c client.Config) *client.Client {
	if c.APIURL == "" {
		c.KeyFile = l.sourceFile("keys/producer.nk")
	}
	producer := must(client.Open(l.t.Context(), c))(l.t)
	l.t.Cleanup(producer.Close)
	return producer
}

func payStep(c *client.Client, operation, step string, amount int) (client.Result, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	return c.Do(ctx, client.Request{Task: "work", Run: "run-" + step, Step: step, Operation: operation, Payload: map[string]any{"customer": "erin", "amount": amount}})
}

func (l *chartLedger) mustPay(c *client.Client, operation, step string) events.EffectID {
	l.t.Helper()
	result, err := payStep(c, operation, step, 1)
	if settled, ok := result.(client.Settled); !ok || settled.Outcome != events.OutcomeSucceeded {
		l.t.Fatalf("step %s: result = %v and error = %v, want success", step, result, err)
	}
	return result.Snapshot().EffectID
}

// awaitBackup waits until the backup has every entry that the log has now.
func (l *chartLedger) awaitBackup(p *runningPod) {
	last := readPodStatus(p).Seq
	p.await("to update the backup", func() bool {
		r := p.exec("verify", "--from", l.backup, "--json")
		return r.code == 0 && decode[struct{ Entries uint64 }](l.t, response{body: []byte(r.stdout)}).Entries >= last
	})
}

func readPodStatus(p *runningPod) wire.Status {
	p.t.Helper()
	var r commandResult
	p.await("to report the status", func() bool { r = p.exec("ledger", "status", "--json"); return r.stdout != "" })
	return decode[wire.Status](p.t, response{body: []byte(r.stdout)})
}

// awaitHealthy waits until `doctor` finds no fault in a pod.
func awaitHealthy(p *runningPod) {
	p.t.Helper()
	var r commandResult
	defer func() {
		if r.code != 0 {
			p.t.Logf("doctor in %s:\n%s%s", p.name, r.stdout, r.stderr)
		}
	}()
	p.await("to satisfy doctor", func() bool { r = p.exec("doctor"); return r.code == 0 })
}

// readLocalKey returns the first line of a key file, which is the current key.
func readLocalKey(p *runningPod, name string) string {
	key, _, _ := strings.Cut(string(must(os.ReadFile(filepath.Join(p.volume, "local-keys", name)))(p.t)), "\n")
	return key
}

func openWorkTask(p *runningPod) {
	p.mustExec("task", "open", "work", "--holder", "main/producer", "--expires", "10h", "--budget", "usd_cents=100000000", "--budget", "effects=10000000")
}

func checkChartWithEmbeddedServer(t *testing.T, l *chartLedger) {
	certificates := newPKI(t)
	l.secrets["tls"] = map[string]string{"tls.crt": certificates.server.certPEM, "tls.key": certificates.server.keyPEM}
	l.setSecretFromFiles("effectd-keys", l.sourceFile("keys/operator.nk"), l.sourceFile("keys/auditor.nk"))
	l.install("--set", "secrets.tls=tls")
	if l.replicas != 1 {
		t.Fatalf("replicas = %d, want 1 with the embedded server", l.replicas)
	}
	connect := func(p *runningPod) *client.Client {
		return l.openProducer(client.Config{URL: "tls://" + p.forwardPort("nats"), TLS: certificates.clientConfig()})
	}
	first := l.createPod(0, newPersistentVolume(t)).awaitReady()
	l.upgrade("--set", "createLedger=false")
	openWorkTask(first)
	paid := l.mustPay(connect(first), "card-payment", "first")
	token := strings.TrimSpace(first.mustExec("user", "token", "producer"))
	first.mustExec("keys", "rotate", "payloads")
	awaitHealthy(first)

	// The volume is attached elsewhere after a crash, and the pod has another host name.
	first.kill()
	moved := filepath.Join(t.TempDir(), "volume")
	check(t, os.Rename(first.volume, moved))
	metricsToken := writeFile(t, t.TempDir(), "metrics.token", strings.Repeat("m", 32))
	l.setSecretFromFiles("effectd-keys", l.sourceFile("keys/operator.nk"), l.sourceFile("keys/auditor.nk"), metricsToken)
	p := l.createPod(1, moved).awaitReady()
	l.mustPay(l.openProducer(client.Config{APIURL: "https://" + p.forwardPort("api"), Token: token, TLS: certificates.clientConfig()}), "card-payment", "second")
	apiClient{base: "https://" + p.forwardPort("health"), client: &http.Client{Transport: &http.Transport{TLSClientConfig: certificates.clientConfig()}}}.
		call(t, 200, "GET", "/metrics", "", "Authorization", "Bearer "+strings.Repeat("m", 32))
	awaitHealthy(p)
	l.awaitBackup(p)
	p.terminate()

	// The volume is lost, and the next pod cannot use the backup.
	wantNoLedger := func(p *runningPod, reason string) {
		t.Helper()
		eventually(t, "the pod to log "+reason, func() bool { return p.hasLogged(reason) })
		if p.newProbe(p.spec.Containers[0].StartupProbe)() {
			t.Errorf("the pod has started, although it logged %q", reason)
		}
		p.kill()
		if _, err := os.Stat(filepath.Join(p.volume, "ledger.json")); err == nil {
			t.Fatalf("the volume has a ledger, want none because of %q", reason)
		}
	}
	l.upgrade("--set", "settings.backup="+l.backup+"-typo")
	wantNoLedger(l.createPod(0, newPersistentVolume(t)), "no ledger was found")
	l.upgrade("--set", "createLedger=true,settings.backup="+l.backup)
	l.setEnvironment(map[string]string{"EFFECTD_ROOT_KEY": strings.Repeat("b", 32)})
	wantNoLedger(l.createPod(0, newPersistentVolume(t)), "check EFFECTD_ROOT_KEY")
	l.setEnvironment(map[string]string{"AWS_ENDPOINT_URL": "http://" + freeAddress()})
	l.upgrade("--set", "settings.backup="+l.backup+"-typo")
	outdated := l.createPod(0, newPersistentVolume(t))
	wantNoLedger(outdated, "cannot tell whether the backup")
	// A pod from the time when createLedger was on restarts its container.
	l.setEnvironment(nil)
	l.upgrade("--set", "createLedger=false")
	outdated.startContainer()
	wantNoLedger(outdated, "no ledger was found")

	l.upgrade("--set", "settings.backup="+l.backup)
	p = l.createPod(0, outdated.volume).awaitLive()
	if p.newProbe(p.spec.Containers[0].ReadinessProbe)() {
		t.Error("the restored pod is ready, want it to wait for confirm-place")
	}
	p.await("to ask for confirm-place", func() bool { return p.hasLogged("The ledger is read-only") })
	p.mustExec("ledger", "confirm-place", "--take-backup", "--allow", "card-payment")
	producer := connect(p.awaitReady())
	if again := l.mustPay(producer, "card-payment", "first"); again != paid {
		t.Errorf("a repeat returned effect %s, want %s", again, paid)
	}
	l.mustPay(producer, "card-payment", "third")
	if writes, _ := l.service.counts(); writes != 3 {
		t.Errorf("the service received %d requests, want 3", writes)
	}
	l.awaitBackup(p)
	awaitHealthy(p)
	p.mustExec("verify")
}

// The printed commands run beside serve, which is never stopped.
func checkChartWithRolledBackVolume(t *testing.T, l *chartLedger) {
	l.setSecretFromFiles("effectd-keys", l.sourceFile("keys/operator.nk"), l.sourceFile("keys/auditor.nk"))
	l.install()
	connect := func(p *runningPod) *client.Client {
		return l.openProducer(client.Config{URL: "nats://" + p.awaitReady().forwardPort("nats")})
	}
	p := l.createPod(0, newPersistentVolume(t)).awaitReady()
	openWorkTask(p)
	p.terminate()
	snapshot := filepath.Join(t.TempDir(), "volume")
	check(t, exec.Command("cp", "-a", p.volume, snapshot).Run())
	l.upgrade("--set", "createLedger=false")
	p = l.createPod(0, p.volume)
	paid := l.mustPay(connect(p), "card-payment", "first")
	l.awaitBackup(p)
	p.terminate()

	p = l.createPod(0, snapshot).awaitLive()
	for _, cause := range []wire.Cause{wire.CauseBehind, wire.CauseGap} {
		s := readPodStatus(p)
		if s.Cause != cause {
			t.Fatalf("cause = %q (%s), want %s", s.Cause, s.Reason, cause)
		}
		p.mustExec(strings.Fields(s.Remedy)[1:]...)
	}
	p.mustExec("ledger", "confirm-place", "--allow", "card-payment")
	producer := connect(p)
	if again := l.mustPay(producer, "card-payment", "first"); again != paid {
		t.Errorf("a repeat returned effect %s, want %s", again, paid)
	}
	l.mustPay(producer, "card-payment", "second")
	awaitHealthy(p)
	p.terminate()

	l.upgrade("--set", "maintenance=true,settings.archive.dir="+l.backup+"-archive")
	p = l.createPod(0, snapshot)
	p.await("to be in maintenance", func() bool { return p.hasLogged("in maintenance") })
	p.mustExec("archive", "enable", "--config", "/etc/effectd")
	p.terminate()
	l.upgrade("--set", "maintenance=false")
	l.mustPay(connect(l.createPod(0, snapshot)), "card-payment", "third")
	if writes, _ := l.service.counts(); writes != 3 {
		t.Errorf("the service received %d requests, want 3", writes)
	}
}

// A paymentLoad pays new steps until it is stopped.
type paymentLoad struct {
	succeeded, unknown atomic.Int64
	charges            sync.Map // the service's charge ID for each effect that succeeded
	stop               func()
}

func (load *paymentLoad) recordSuccess(s client.Settled) {
	load.charges.Store(s.EffectID, s.ProviderRef)
	load.succeeded.Add(1)
}

// checkCharges fails the test unless the service made a separate charge for each payment that
// succeeded. The totals alone could hide a false success behind an unknown payment.
func (load *paymentLoad) checkCharges(t *testing.T, service *cardService) {
	t.Helper()
	service.mu.Lock()
	defer service.mu.Unlock()
	unmatched := map[any]bool{}
	for _, c := range service.charges {
		unmatched[c.ID] = true
	}
	for effect, id := range load.charges.Range {
		if !unmatched[id] {
			t.Errorf("effect %s succeeded with charge %q, want a charge that the service made for it alone", effect, id)
		}
		delete(unmatched, id)
	}
}

// startLoad fails the test if a payment is refused, or is proven not to have happened.
func (l *chartLedger) startLoad(c *client.Client) *paymentLoad {
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	load := &paymentLoad{stop: func() { cancel(); running.Wait() }}
	for range 4 {
		running.Go(func() {
			for ctx.Err() == nil {
				result, err := payStep(c, "card-payment", l.source.nextStepName(), 1)
				if settled, ok := result.(client.Settled); ok && settled.Outcome == events.OutcomeSucceeded {
					load.recordSuccess(settled)
				} else if _, ok := result.(client.Unknown); ok {
					load.unknown.Add(1)
				} else {
					l.t.Errorf("result = %v and error = %v, want the payment to be sent", result, err)
					return
				}
			}
		})
	}
	l.t.Cleanup(load.stop)
	return load
}

func (load *paymentLoad) awaitProgress(t *testing.T, after string) {
	t.Helper()
	goal := load.succeeded.Load() + 20
	eventually(t, "payments after "+after, func() bool { return t.Failed() || load.succeeded.Load() >= goal })
	if t.Failed() {
		t.Fatalf("the test failed after %s", after)
	}
}

func checkChartWithNATSCluster(t *testing.T, l *chartLedger) {
	others := l.reachable
	startServers := func() (value string, producer *client.Client) {
		urls := startCluster(t, l.source.mustRun("nats-config", "--store", "/STORE"))
		l.reachable = slices.Concat(others, strings.Split(strings.ReplaceAll(urls, "nats://", ""), ","))
		return "nats.url=" + strings.ReplaceAll(urls, ",", `\,`), l.openProducer(client.Config{URL: urls})
	}
	servers, producer := startServers()
	l.setSecretFromFiles("effectd-keys", l.sourceFile("keys/operator.nk"), l.sourceFile("keys/auditor.nk"), l.sourceFile("keys/ledger.nk"))
	l.install("--set", servers)
	pods := make([]*runningPod, l.replicas)
	startAll := func() {
		for i := range pods {
			pods[i] = l.createPod(i, newPersistentVolume(t))
		}
	}
	syncAll := func() {
		for _, p := range pods {
			p.syncVolumes()
		}
	}
	rollAll := func() {
		syncAll()
		for i, p := range slices.Backward(pods) {
			p.terminate()
			pods[i] = l.createPod(i, p.volume).awaitReady()
		}
	}
	countLogged := func(text string) (count int) {
		for _, p := range pods {
			if p.hasLogged(text) {
				count++
			}
		}
		return count
	}
	startAll()
	for _, p := range pods {
		p.awaitReady()
	}
	if created := countLogged("created a new ledger"); len(pods) != 3 || created != 1 {
		t.Fatalf("%d of %d pods created a ledger, want 1 of 3", created, len(pods))
	}
	openWorkTask(pods[0])
	paid := l.mustPay(producer, "card-payment", "first")
	load := l.startLoad(producer)
	l.upgrade("--set", "createLedger=false")
	rollAll()
	load.awaitProgress(t, "the rolling update")

	for i := range pods {
		pods[i].terminate()
		pods[i] = l.createPod(i, newPersistentVolume(t)).awaitReady()
		load.awaitProgress(t, "the replacement of "+pods[i].name)
	}

	isLargePaymentDenied := func() bool {
		result, err := payStep(producer, "card-payment", l.source.nextStepName(), 5000)
		if settled, ok := result.(client.Settled); ok && settled.Outcome == events.OutcomeSucceeded {
			load.recordSuccess(settled)
			return false
		} else if ok && settled.Outcome == events.OutcomeNoEffect && settled.Reason == events.ReasonPolicyDenied {
			return false // the policy changed between the admission and the claim, so nothing was sent
		}
		check(t, err)
		if refusal, ok := result.(client.Refused); !ok || refusal.Code != wire.PolicyDenied {
			t.Fatalf("result = %v, want a payment or a denial by the policy", result)
		}
		return true
	}
	before := *l.helmRelease
	l.upgrade("--set", "settings.revision=2", "--set-file", "rules.policy="+writeFile(t, t.TempDir(), "policy.cedar", string(must(os.ReadFile(l.sourceFile("policy.cedar")))(t))+
		`forbid (principal, action == Action::"commit", resource is Operation) when { context.max_cost has usd_cents && context.max_cost.usd_cents > 1000 };`))
	if !reflect.DeepEqual(l.template, before.template) {
		t.Errorf("pod template = %v, want %v, because a new policy needs no restart", l.template, before.template)
	}
	syncAll()
	eventually(t, "the new policy", isLargePaymentDenied)

	// Two pods rotate a key each, so at least one of them is a standby.
	for i, key := range []string{"payloads", "heads"} {
		file := map[string]string{"payloads": "payload.xk", "heads": "heads.key"}[key]
		former := readLocalKey(pods[i], file)
		// If the store is slow, the command stops waiting, and the node switches once the key is stored.
		r := pods[i].exec("keys", "rotate", key)
		if r.code != 0 && !strings.Contains(r.stderr, "the key was rotated") || readLocalKey(pods[i], file) == former {
			t.Fatalf("keys rotate %s: exit code %d, want a new key\n%s", key, r.code, r.stderr)
		}
		for _, p := range pods {
			p.await("to have the new key of "+key, func() bool { return readLocalKey(p, file) == readLocalKey(pods[i], file) })
			awaitHealthy(p)
		}
		load.awaitProgress(t, "the rotation of "+key)
	}
	if unknown := load.unknown.Load(); unknown > 0 {
		t.Errorf("%d payments are unknown, want none before a pod is killed", unknown)
	}

	// The old rules come back, and a pod with an empty volume starts on them after a crash.
	l.flags = before.flags
	l.upgrade()
	syncAll()
	pods[1].kill()
	pods[1] = l.createPod(1, newPersistentVolume(t)).awaitReady()
	for _, p := range pods {
		p.await("to report its outdated files", func() bool { return strings.Contains(p.exec("doctor").stdout, "revision 2 has been applied") })
	}
	if !isLargePaymentDenied() {
		t.Error("a large payment was sent, want the newer policy to stay in force")
	}
	load.awaitProgress(t, "the rollback")

	// One rolling update adds an operation, and rotates the root key.
	l.environment["EFFECTD_ROOT_KEY"] = strings.Repeat("b", 32)
	l.setEnvironment(map[string]string{"EFFECTD_ROOT_KEY_PREVIOUS": strings.Repeat("a", 32)})
	l.upgrade("--set", "settings.revision=3", "--set-file", "rules.operations.added="+writeFile(t, t.TempDir(), "added.yaml",
		editContract(t, l.contract, "name: card-payment", "name: added")))
	rollAll()
	for _, p := range pods {
		awaitHealthy(p)
	}
	l.mustPay(producer, "added", "added")
	load.awaitProgress(t, "the new operation")
	load.stop()
	load.checkCharges(t, l.cards)
	writes, _ := l.service.counts()
	if least := load.succeeded.Load() + 2; int64(writes) < least || int64(writes) > least+load.unknown.Load() {
		t.Errorf("the service received %d requests, want %d and at most %d unknown ones", writes, least, load.unknown.Load())
	}
	t.Logf("%d payments succeeded, and %d are unknown", load.succeeded.Load(), load.unknown.Load())
	pods[2].mustExec("verify")

	// Everything but the backup and the Secrets is lost.
	l.awaitBackup(pods[0])
	for _, p := range pods {
		p.kill()
	}
	l.setEnvironment(nil)
	servers, producer = startServers()
	l.upgrade("--set", servers)
	startAll()
	for _, p := range pods {
		p.awaitLive().await("to ask for confirm-place", func() bool { return p.hasLogged("The ledger is read-only") })
	}
	restorer := slices.IndexFunc(pods, func(p *runningPod) bool { return p.hasLogged("restored the ledger from its backup") })
	pods[restorer].mustExec("ledger", "confirm-place", "--take-backup", "--allow", "card-payment", "--allow", "added")
	for _, p := range pods {
		awaitHealthy(p.awaitReady())
	}
	if again := l.mustPay(producer, "card-payment", "first"); again != paid {
		t.Errorf("a repeat returned effect %s, want %s", again, paid)
	}
	l.mustPay(producer, "card-payment", "last")
	if now, _ := l.service.counts(); now != writes+1 {
		t.Errorf("the service received %d requests after the restore, want 1", now-writes)
	}
	l.awaitBackup(pods[0])
}
