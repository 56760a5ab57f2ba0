package e2e

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/certtest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// An sharedNATSFixture is a test ledger whose log is stored on a NATS server shared with other
// accounts.
type sharedNATSFixture struct {
	*testing.T
	dir    string
	server *backgroundCmd
	url    string
}

func newSharedNATSFixture(t *testing.T) *sharedNATSFixture {
	t.Helper()
	requireNATSServer(t)
	x := &sharedNATSFixture{T: t, dir: filepath.Join(t.TempDir(), "it's $data")}
	x.runCommand("init", "--nats", "nats://127.0.0.1:1").want(t, 1).wantStderr(t, "--accounts-only", "--nsc")
	writeFileInDir(t, x.dir, "effectd.yaml", singleReplicaConfig)
	return x
}

func (n *sharedNATSFixture) runCommand(args ...string) cmdResult {
	n.Helper()
	return effectd(n.T, append(args, "--data", n.dir)...)
}

func (n *sharedNATSFixture) keyPath(name string) string { return filepath.Join(n.dir, "keys", name) }

// charge submits one charge, checks that it succeeds, and then verifies the log.
func (n *sharedNATSFixture) charge(step string) {
	n.Helper()
	r := n.runCommand("submit", "--json", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", step, "--wait", "terminal", "--timeout", "60s", `{"account":"a","amount":1}`)
	if e := decodeJSON[wire.Effect](n.T, r.want(n.T, 0)); e.Outcome != events.OutcomeSucceeded {
		n.Fatalf("%+v", e)
	}
	n.runCommand("verify").want(n.T, 0)
}

// wantProducerAccessRestricted checks that a producer can neither impersonate another user nor
// access the log (invariants N2 and N3).
func (n *sharedNATSFixture) wantProducerAccessRestricted(cfg client.Config) {
	n.Helper()
	cfg.Options = []nats.Option{nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})}
	c, err := client.Open(n.Context(), cfg)
	if err != nil {
		n.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Status(n.Context()); err != nil {
		n.Fatal(err)
	}
	nc := c.Conn()
	for _, subject := range []string{wire.LogSubject, wire.APISubject("main", "operator", wire.TaskOpen), wire.RequestsSubject("main", "other"),
		"$JS.API.STREAM.DELETE.EFFECTS", "$JS.hub.API.STREAM.DELETE.EFFECTS"} {
		if err := errors.Join(nc.Publish(subject, nil), nc.FlushTimeout(waitTimeout)); err != nil {
			n.Fatal(err)
		}
		if err := nc.LastError(); !errors.Is(err, nats.ErrPermissionViolation) || !strings.Contains(err.Error(), strings.TrimPrefix(subject, "$JS.hub")) {
			n.Errorf("publish to %s: %v", subject, err)
		}
	}
	// Publish a request whose reply subject is the log's subject, and then check that the log is
	// still intact. The stream acknowledges messages in order, so once the second request has been
	// acknowledged, the reply to the first one has already been sent.
	queue := wire.RequestsSubject("main", "producer")
	if err := nc.PublishRequest(queue, wire.LogSubject, nil); err != nil {
		n.Fatal(err)
	}
	if _, err := nc.Request(queue, nil, waitTimeout); err != nil {
		n.Fatal(err)
	}
	n.runCommand("verify").want(n.T, 0)
}

// wantTypeScriptClientConnects checks that the TypeScript client can reach the ledger with the
// given configuration.
func (n *sharedNATSFixture) wantTypeScriptClientConnects(config string) {
	n.Helper()
	cmd := exec.CommandContext(n.Context(), "node", "--input-type=module", "--eval", `
		import { open } from "@effectd/client";
		const effectd = await open(`+config+`);
		console.log((await effectd.wait({ run: "none", step: "s" }).catch((error) => error)).code);
		await effectd.close();`)
	cmd.Dir = setUpNodeJSProject(n.T)
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "unknown_effect") {
		n.Errorf("open(%s): %v\n%s", config, err, out)
	}
}

func awaitReconnect(t *testing.T, c *client.Client) {
	t.Helper()
	eventually(t, "the client has reconnected", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.Status(ctx)
		return err == nil
	})
}

// A ledger that is set up with the `nsc` commands printed by `nats-config` works on a NATS server
// in operator mode that also hosts an unrelated account (specification section 12).
func TestLedgerRunsOnNATSInOperatorMode(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	_, err := exec.LookPath("nsc")
	skipUnless(t, err == nil, "nsc")
	x, store := newSharedNATSFixture(t), t.TempDir()
	shell := func(script string) (string, error) {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir = store
		cmd.Env = append(os.Environ(), "HOME="+store, "XDG_CONFIG_HOME="+store, "XDG_DATA_HOME="+store, "NSC_HOME="+store, "NKEYS_PATH="+filepath.Join(store, "keys"))
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	sh := func(script string) {
		t.Helper()
		if out, err := shell(script); err != nil {
			t.Fatalf("the script failed: %v\n%s", err, out[max(0, len(out)-3000):])
		}
	}
	script := func(names ...string) string {
		return "sh " + writeTempFile(t, "accounts.sh", x.runCommand(append([]string{"nats-config", "--nsc"}, names...)...).want(t, 0).out)
	}
	// push does what `nsc push` does, but waits for the server's reply rather than for one second.
	push := func(account string) {
		t.Helper()
		sh("nsc validate --account " + account + "; nsc describe account --raw --name " + account + " > account.jwt")
		nc, err := nats.Connect(x.url, nats.UserCredentials(filepath.Join(store, "sys.creds")), nats.Timeout(waitTimeout))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		reply, err := nc.Request("$SYS.REQ.CLAIMS.UPDATE", []byte(strings.TrimSpace(readFile(t, filepath.Join(store, "account.jwt")))), waitTimeout)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(reply.Data), "jwt updated") {
			t.Fatalf("push %s: %s, want the account to be updated", account, reply.Data)
		}
	}
	apply := func() {
		t.Helper()
		sh(script("--account", "PAY"))
		push("PAY")
		push("PAY_USERS")
	}
	sh("nsc add operator --sys --generate-signing-key --name company; nsc edit operator --require-signing-keys; nsc edit account --name SYS --sk generate; " +
		"nsc add account SHOP; nsc edit account --name SHOP --sk generate; nsc add user --account SHOP web; nsc generate creds --account SHOP --name web -o web.creds; " +
		"nsc generate creds --account SYS --name sys -o sys.creds; nsc generate config --nats-resolver --config-file resolver.conf")
	resolver, err := os.ReadFile(filepath.Join(store, "resolver.conf"))
	if err != nil {
		t.Fatal(err)
	}
	x.server, x.url = startNATS(t, strings.Replace(string(resolver), "'./jwt'", fmt.Sprintf("%q", t.TempDir()), 1)+
		fmt.Sprintf("\nmax_payload: 2MB\njetstream { store_dir: %q }\n", t.TempDir()))
	push("SHOP")
	if out, err := shell(script("--account", "SHOP")); err == nil || !strings.Contains(out, "does not belong to this ledger") {
		t.Fatalf("the script used another account: %v\n%s", err, out)
	}
	// An upgrade gives the exports of an earlier release their thresholds, removes those of the API, and
	// changes them only once.
	current := script("--account", "PAY")
	sh("sed 's/ --response-type Stream --response-threshold .*//; s/^stop_sharing \\(effectd.*\\)/share \\1 --service/' " + strings.TrimPrefix(current, "sh ") + " | sh")
	for _, isChanged := range []bool{true, false} {
		if out, err := shell(current); err != nil || strings.Contains(out, "restart the servers") != isChanged {
			t.Fatalf("script = %v, want success, and a request for a restart = %t\n%s", err, isChanged, out[max(0, len(out)-3000):])
		}
	}
	sh(`nsc describe account --name PAY --json | tr -d ' \n' > account.json`)
	sh(`nsc describe account --name PAY_USERS --json > users.json; ! grep -E 'effects\.(api|exec)|\$SRV' account.json users.json`)
	pulls := regexp.MustCompile(`\{[^{}]*\.(NEXT|ACK)\.[^{}]*\}`).FindAllString(readFile(t, filepath.Join(store, "account.json")), -1)
	for _, e := range pulls {
		if !strings.Contains(e, `"response_threshold":660000000000,"response_type":"Stream"`) || !strings.Contains(e, `"token_req":true`) {
			t.Errorf("export = %s, want a private one for a stream of replies, with a threshold of 11m", e)
		}
	}
	if len(pulls) != 8 {
		t.Errorf("exports for pulls = %d, want 8", len(pulls))
	}
	apply()
	if out, err := shell(script()); err == nil || !strings.Contains(out, "as in the first run") {
		t.Fatalf("the script moved the ledger to other accounts: %v\n%s", err, out)
	}

	sh("nsc describe jwt --file " + hint.Quote(x.keyPath("producer.creds")) + " --json | grep -q WEBSOCKET")

	flags := []string{"--nats", "nats://127.0.0.1:1, " + x.url, "--creds", x.keyPath("ledger.creds")}
	x.runCommand("init", "--nats", x.url, "--creds", x.keyPath("producer.creds")).want(t, 1).wantStderr(t, "no user JWT", "--nsc")
	x.runCommand(append([]string{"init"}, flags...)...).want(t, 0).wantStdout(t, "--creds").
		wantStderr(t, " --creds "+hint.Quote(x.keyPath("producer.creds"))+" --inbox-prefix", "takes the $ in")
	setUpChargeService(t, x.dir)
	writeFileInDir(t, x.dir, "operations/ship.yaml", extractCodeBlocks(readDocPage(t, "adapters.md"), "yaml")[0])
	editFile(t, filepath.Join(x.dir, "policy.cedar"), func(policy string) string {
		return policy + `permit (principal in Role::"producer", action == Action::"request_approval", resource);
			forbid (principal, action == Action::"commit", resource == Operation::"ship");`
	})
	node := serve(t, x.dir, flags...)
	x.runCommand("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	x.charge("first")
	x.wantProducerAccessRestricted(client.Config{URL: x.url, CredsFile: x.keyPath("producer.creds")})
	x.wantTypeScriptClientConnects(fmt.Sprintf("{ url: [%q], credsFile: %q }", x.url, x.keyPath("producer.creds")))
	x.wantTypeScriptClientConnects(fmt.Sprintf("{ data: %q, user: 'producer' }", x.dir))
	effectd(t, "verify", "--nats", x.url, "--creds", x.keyPath("auditor.creds")).want(t, 0)
	effectd(t, "ledger", "status", "--nats", x.url, "--creds", x.keyPath("producer.creds"), "--as", "operator").want(t, 1)
	x.runCommand("doctor").want(t, 0).wantStdout(t, "5 of 5 users", "runs as a client, so it cannot cover", "--nats-monitor")
	effectd(t, append([]string{"join", "--data", filepath.Join(t.TempDir(), "second")}, flags...)...).want(t, 0)

	// An approver can sign an approval using the seed in a credentials file, and an executor then
	// performs the approved effect.
	executor, err := client.Open(t.Context(), client.Config{URL: x.url, CredsFile: x.keyPath("executor.creds")})
	if err != nil {
		t.Fatal(err)
	}
	defer executor.Close()
	if _, err := executor.Conn().QueueSubscribe(wire.ExecSubject("main", "ship"), wire.ExecQueue, func(m *nats.Msg) {
		var r wire.ExecRequest
		_ = json.Unmarshal(m.Data, &r)
		_ = m.Respond(fmt.Appendf(nil, `{"effect_id":%q,"status":0,"result":{"parcel":"p"}}`, r.EffectID))
	}); errors.Join(err, executor.Conn().FlushTimeout(waitTimeout)) != nil {
		t.Fatal("cannot subscribe:", err)
	}
	id := string(decodeJSON[wire.Effect](t, x.runCommand("submit", "--json", "-t", "shop", "-o", "ship", "--wait", "none", `{"order":"7"}`).want(t, 0)).EffectID)
	effectd(t, "approve", id, "--yes", "--nats", x.url, "--creds", x.keyPath("approver.creds")).want(t, 0)
	x.runCommand("get", id, "--wait", "terminal").want(t, 0).wantStdout(t, "succeeded")

	// The other account cannot access the ledger, even with unrestricted permissions.
	web, err := nats.Connect(x.url, nats.UserCredentials(filepath.Join(store, "web.creds")), nats.Timeout(waitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	defer web.Close()
	for _, subject := range []string{wire.LogSubject, wire.APISubject("main", "operator", wire.LedgerStatus)} {
		if _, err := web.Request(subject, nil, waitTimeout); !errors.Is(err, nats.ErrNoResponders) {
			t.Errorf("request to %s from another account: %v", subject, err)
		}
	}

	// After a key rotation, running the `nsc` script again revokes the old key, and a client that
	// is already running picks up the new credentials (invariant C1).
	text, err := os.ReadFile(x.keyPath("producer.creds"))
	if err != nil {
		t.Fatal(err)
	}
	former := writeTempFile(t, "producer.creds", string(text))
	running, err := client.Open(t.Context(), client.Config{URL: x.url, CredsFile: x.keyPath("producer.creds")})
	if err != nil {
		t.Fatal(err)
	}
	defer running.Close()
	// An earlier change, such as that of a role, may have revoked the key's earlier JWTs.
	sh("nsc revocations add-user --account PAY_USERS --at 1000 --user-public-key " + mustGet(home.PublicKeyOf(x.keyPath("producer.nk")))(t))
	x.runCommand("user", "rotate", "producer").want(t, 1).wantStderr(t, "cannot connect yet", "--nsc")
	x.runCommand("user", "remove", "executor").want(t, 0).wantStderr(t, "--nsc")
	if exists(x.keyPath("executor.creds")) {
		t.Error("the removed user's seed is still in its credentials file")
	}
	h, err := home.Open(x.dir, "")
	if err != nil {
		t.Fatal(err)
	}
	before, err := h.CredentialKey(x.keyPath("ledger.nk"))
	if err != nil {
		t.Fatal(err)
	}
	x.runCommand("keys", "rotate", "ledger").want(t, 0).wantStdout(t, "operator mode")
	apply()
	eventually(t, "the previous key is revoked", func() bool {
		return effectd(t, "ledger", "status", "--nats", x.url, "--creds", former).code != 0
	})
	if err := running.Conn().ForceReconnect(); err != nil {
		t.Fatal(err)
	}
	awaitReconnect(t, running)

	// Rotating the ledger's key does not change the key that is used to fingerprint secrets
	// (invariant C2).
	x.runCommand("keys", "rotate", "ledger", "--finish").want(t, 0)
	node.signalAndWait(t, syscall.SIGTERM)
	apply()
	if after, err := h.CredentialKey(x.keyPath("ledger.creds")); err != nil || !slices.Equal(before, after) {
		t.Errorf("the key for secret fingerprints changed: %v", err)
	}
	serve(t, x.dir, flags...)
	x.charge("second")

	// `doctor` detects a user JWT that grants more permissions than the user should have.
	public, err := home.PublicKeyOf(x.keyPath("approver.nk"))
	if err != nil {
		t.Fatal(err)
	}
	sh("nsc add user --account PAY --name wide --public-key " + public + "; nsc describe user --account PAY --name wide --raw > " + hint.Quote(x.keyPath("approver.creds")))
	x.runCommand("doctor").want(t, 1).wantStdout(t, "main/approver can publish to effects.log", "can subscribe to effects.exec.", "same NATS account as the log")
	x.runCommand("verify").want(t, 0)

	// The script refuses to run if the users are missing from the `nsc` store, because it would not
	// be able to revoke their keys.
	sh("rm -r $(find . -type d -path '*/accounts/PAY/users')")
	if out, err := shell(script("--account", "PAY")); err == nil || !strings.Contains(out, "would not be revoked") {
		t.Errorf("the script accepted a store without users: %v\n%s", err, out)
	}
}

// A server with an auth callout accepts the ledger's keys after the change that init suggests.
func TestInitNamesCureForAuthCallout(t *testing.T) {
	t.Parallel()
	x := &sharedNATSFixture{T: t, dir: t.TempDir()}
	accounts := x.runCommand("nats-config", "--accounts-only").want(t, 0).out
	writeFileInDir(t, x.dir, "effectd.yaml", singleReplicaConfig)
	key, err := nkeys.CreateAccount()
	if err != nil {
		t.Fatal(err)
	}
	issuer, err := key.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	// start returns the URL of a server whose callout service refuses everyone.
	start := func(setting string) string {
		o := &server.Options{}
		if err := o.ProcessConfigString(fmt.Sprintf(`max_payload: 2MB
			jetstream { store_dir: %q, sync_interval: always }
			authorization { timeout: 60, auth_callout { issuer: %q, account: AUTH, auth_users: [auth], %s } }
			accounts { AUTH { users: [{user: auth, password: auth}] }, SHOP {}
			%s}`, t.TempDir(), issuer, setting, accounts)); err != nil {
			t.Fatal(err)
		}
		s := testkit.StartNATS(t, o)
		callout := s.Connect(nats.UserInfo("auth", "auth"))
		_, err := callout.Subscribe(server.AuthCalloutSubject, func(m *nats.Msg) { _ = m.Respond(nil) })
		if err := errors.Join(err, callout.FlushTimeout(waitTimeout)); err != nil {
			t.Fatal(err)
		}
		return s.ClientURL()
	}
	x.runCommand("init", "--nats", start("")).want(t, 1).wantStderr(t, "Authorization Violation", "auth_callout", "allowed_accounts")
	x.runCommand("init", "--nats", start("allowed_accounts: [SHOP]")).want(t, 0)
}

// A ledger works when its accounts are merged into the configuration of an existing NATS server
// that uses a JetStream domain and requires client certificates (specification section 12).
func TestLedgerRunsWithAccountsMergedIntoExistingServer(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	x, ca, serverDir, clientDir := newSharedNATSFixture(t), certtest.New(t), t.TempDir(), t.TempDir()
	tomorrow := time.Now().Add(24 * time.Hour)
	ca.Issue(t, serverDir, "localhost", tomorrow)
	ca.Issue(t, clientDir, "client.test", tomorrow)
	cert, key := filepath.Join(clientDir, "server.pem"), filepath.Join(clientDir, "server.key")
	accounts := x.runCommand("nats-config", "--accounts-only", "--account", "pay-ledger", "--users-account", "pay-users", "--js-domain", "hub").want(t, 0).out
	// startNATS writes its configuration file to another of this test's temporary directories. They
	// all have the same parent, so this relative path is also valid from there.
	included, err := filepath.Rel(t.TempDir(), writeTempFile(t, "accounts.conf", accounts))
	if err != nil {
		t.Fatal(err)
	}
	x.server, x.url = startNATS(t, fmt.Sprintf(`server_name: hub-1
		max_payload: 2MB
		http: "127.0.0.1:-1"
		ports_file_dir: %q
		jetstream { domain: hub, store_dir: %q }
		tls { cert_file: %q, key_file: %q, ca_file: %q, verify: true, timeout: 60 }
		accounts {
			SHOP { jetstream: enabled, users: [{user: web, password: web}] }
			include %q
		}`, serverDir, t.TempDir(), filepath.Join(serverDir, "server.pem"), filepath.Join(serverDir, "server.key"), ca.File, included))

	secure := []string{"--nats", "nats://127.0.0.1:1," + x.url, "--tls-ca", ca.File, "--tls-cert", cert, "--tls-key", key}
	flags := slices.Concat(secure, []string{"--js-domain", "hub", "--nkey", x.keyPath("ledger.nk")})
	x.runCommand(append([]string{"init"}, flags...)...).want(t, 0).wantStdout(t, "--tls-cert", "--js-domain hub").
		wantStderr(t, "_INBOX.main.producer --tlsca "+ca.File+" --tlscert "+cert+" --tlskey "+key+" --js-domain hub --context=\n")
	setUpChargeService(t, x.dir)
	serve(t, x.dir, flags...)
	x.runCommand("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	x.charge("first")
	x.runCommand("denials").want(t, 0)
	remote := client.Config{URL: x.url, KeyFile: x.keyPath("producer.nk"), TLSCA: ca.File, TLSCert: cert, TLSKey: key}
	x.wantProducerAccessRestricted(remote)
	x.wantProducerAccessRestricted(client.Config{Data: x.dir, User: "producer"})
	x.wantTypeScriptClientConnects(fmt.Sprintf("{ url: %q, keyFile: %q, tlsCa: %q, tlsCert: %q, tlsKey: %q }", x.url, remote.KeyFile, ca.File, cert, key))
	x.wantTypeScriptClientConnects(fmt.Sprintf("{ data: %q, user: 'producer' }", x.dir))
	verify := []string{"verify", "--nkey", x.keyPath("auditor.nk")}
	effectd(t, slices.Concat(verify, secure, []string{"--js-domain", "hub"})...).want(t, 0)
	effectd(t, slices.Concat(verify, secure, []string{"--js-domain", "other"})...).want(t, 1)
	effectd(t, append(verify, "--nats", x.url, "--tls-ca", ca.File)...).want(t, 4)

	var ports struct {
		Monitoring []string `json:"monitoring"`
	}
	files, err := filepath.Glob(filepath.Join(serverDir, "*.ports"))
	if err != nil || len(files) != 1 {
		t.Fatalf("files = %v, %v; want one", files, err)
	}
	readJSON(t, files[0], &ports)
	x.runCommand("doctor", "--nats-monitor", ports.Monitoring[0]).want(t, 1).wantStdout(t, "5 of 5 users", "hub-1 does not sync every write")

	// When a client reconnects, it reloads its certificate file and presents the certificate that
	// the file contains at that time (invariant C1).
	running, err := client.Open(t.Context(), remote)
	if err != nil {
		t.Fatal(err)
	}
	defer running.Close()
	certtest.New(t).Issue(t, clientDir, "stranger.test", tomorrow)
	if err := running.Conn().ForceReconnect(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the server rejects the new certificate", func() bool { return running.Conn().LastError() != nil })
	ca.Issue(t, clientDir, "renewed.test", tomorrow)
	awaitReconnect(t, running)
}

func TestNATSConfigDropsPreviousKeyAfterGrace(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	previous, err := home.PublicKeyOf(filepath.Join(dir, "keys", "producer.nk"))
	if err != nil {
		t.Fatal(err)
	}
	effectd(t, "user", "rotate", "producer", "--grace", "1h", "--data", dir).want(t, 0)
	effectd(t, "nats-config", "--nsc", "--data", dir).want(t, 0).wantStdout(t, previous)
	editFile(t, filepath.Join(dir, "users.yaml"), func(users string) string {
		return regexp.MustCompile(`former_until: .*`).ReplaceAllString(users, `former_until: "2020-01-01T00:00:00Z"`)
	})
	if strings.Contains(effectd(t, "nats-config", "--nsc", "--data", dir).want(t, 0).out, previous) {
		t.Error("the output still contains the previous key")
	}
}

func TestInvalidExternalNATSFlagsAreUsageErrors(t *testing.T) {
	t.Parallel()
	dir, file := filepath.Join(t.TempDir(), "data"), writeTempFile(t, "some.pem", "text")
	for message, args := range map[string][]string{
		"require --nats":                  {"serve", "--tls-cert", file, "--tls-key", file},
		"specified together":              {"init", "--nats", "nats://127.0.0.1:1", "--tls-cert", file},
		"JetStream domain":                {"list", "--nats", "nats://127.0.0.1:1", "--creds", file, "--js-domain", "a.>"},
		"together with --nkey or --creds": {"join", "--nats", "nats://127.0.0.1:1"},
		"account name":                    {"nats-config", "--nsc", "--account", "a;b"},
		"both accounts":                   {"nats-config", "--account", "A", "--users-account", "A"},
		"cannot be used with":             {"nats-config", "--accounts-only", "--store", dir},
	} {
		effectd(t, append(args, "--data", dir)...).want(t, 2).wantStderr(t, message)
	}
}
