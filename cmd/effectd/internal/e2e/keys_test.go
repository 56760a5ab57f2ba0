package e2e

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const secretNoteContract = `
name: hush
version: 1
input: {type: object, required: [name, text], additionalProperties: false, properties: {name: {type: string}, text: {type: string}}}
resource: note/${payload.name}
exposes: [name]
payload: protected
cost: {}
adapter: {kind: file, root: ROOT, path: "${payload.name}.txt", content: payload.text}
`

// After a rotation, data signed or sealed with the previous key stays valid. Anyone who has the
// previous public key can verify the new key, and the log records the rotation.
func TestKeyRotationKeepsExistingDataValid(t *testing.T) {
	t.Parallel()
	dir, notes, away := newLedgerDir(t), t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "operations", "hush.yaml"), []byte(strings.ReplaceAll(secretNoteContract, "ROOT", notes)), 0o600); err != nil {
		t.Fatal(err)
	}
	node := serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "press", "--holder", "main/producer").want(t, 0)
	note := func(command, id, text string) cmdResult {
		t.Helper()
		return do(command, "--json", "-t", "press", "-o", "hush", "--run-id", "r", "--causal-id", id, `{"name":"`+id+`","text":"`+text+`"}`)
	}
	first := decodeJSON[wire.Effect](t, note("submit", "first", "one").want(t, 0))
	held := decodeJSON[wire.Effect](t, note("prepare", "held", "two").want(t, 0))
	do("get", string(first.EffectID), "--wait", "terminal").want(t, 0)

	key := func() string { return strings.TrimSpace(do("keys", "--ledger").want(t, 0).out) }
	former, state := key(), filepath.Join(away, "witness")
	receipt, passport := filepath.Join(away, "receipt"), filepath.Join(away, "passport")
	watch := func() cmdResult { t.Helper(); return do("witness", "--key", former, "--state", state, "--once") }
	watch().want(t, 0).wantStdout(t, "accepted as the first head")
	do("receipt", string(first.EffectID), "--out", receipt).want(t, 0)

	do("keys", "rotate", "heads").want(t, 0)
	if key() == former {
		t.Fatal("the key did not change")
	}
	do("keys").want(t, 0).wantStdout(t, former, key())
	watch().want(t, 0).wantStderr(t, key())
	watch().want(t, 0)
	do("export", "--effect", string(first.EffectID), "--out", passport).want(t, 0)
	for _, vouched := range [][]string{{"--passport", receipt, "--key", former}, {"--passport", receipt}, {"--passport", passport, "--key", former}, {"--passport", passport, "--key", key()},
		{"--head", "latest", "--key", former}, {"--head", "latest"}, {"--head", state, "--key", former}} {
		do(append([]string{"verify"}, vouched...)...).want(t, 0)
	}
	// The current key cannot be used to verify a receipt that was signed with an earlier key.
	do("verify", "--passport", receipt, "--key", key()).want(t, 1)

	do("keys", "rotate", "payloads").want(t, 0)
	if again := decodeJSON[wire.Effect](t, note("submit", "first", "one").want(t, 0)); !again.Repeat || again.EffectID != first.EffectID {
		t.Errorf("%+v", again)
	}
	note("submit", "first", "other").want(t, 1).wantStdout(t, "binding_mismatch")
	do("admit", string(held.EffectID)).want(t, 0)
	last := decodeJSON[wire.Effect](t, note("submit", "last", "three").want(t, 0))
	for _, e := range []wire.Effect{held, last} {
		e = decodeJSON[wire.Effect](t, do("get", "--json", string(e.EffectID), "--wait", "terminal").want(t, 0))
		if e.Outcome != events.OutcomeSucceeded {
			t.Errorf("%+v", e)
		}
	}

	do("keys", "rotate", "ledger").want(t, 0)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("exit code %d\n%s", code, node.errs)
	}
	node = serve(t, dir)
	note("submit", "after", "four").want(t, 0)
	watch().want(t, 0)
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(20 * time.Millisecond) {
		r := do("watch", "--from", "1", "--type", "key-changed", "--count", "3", "--json").want(t, 0)
		if strings.Count(r.out, "\n") == 3 && containsInOrder(r.out, `"heads"`, `"payloads"`, `"ledger"`) {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal(r.out)
		}
	}
	do("verify").want(t, 0)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d\n%s", code, node.errs)
	}
}

// After a user's key is rotated, both the old and the new key are valid until the grace period
// ends.
func TestOldUserKeyIsValidDuringGracePeriod(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	node := serve(t, dir)
	url := nodeURL(t, dir)
	own, away := filepath.Join(dir, "keys", "operator.nk"), t.TempDir()
	kept := func(name string) string {
		t.Helper()
		seed, err := os.ReadFile(own)
		if err == nil {
			err = os.WriteFile(filepath.Join(away, name), seed, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		return filepath.Join(away, name)
	}
	asks := func(key string) cmdResult {
		return effectd(t, "ledger", "status", "--as", "main/operator", "--nats", url, "--nkey", key)
	}
	first := kept("first")
	effectd(t, "user", "rotate", "operator", "--grace", "1h", "--data", dir).want(t, 0).wantStdout(t, "both keys until")
	asks(first).want(t, 0)
	asks(own).want(t, 0)
	second := kept("second")
	effectd(t, "user", "rotate", "operator", "--grace", "1s", "--data", dir).want(t, 0)
	if asks(first).code == 0 {
		t.Error("the key from two rotations ago is still accepted")
	}
	eventually(t, "the previous key is rejected", func() bool { return asks(second).code != 0 })
	asks(own).want(t, 0)
	effectd(t, "user", "rotate", "operator", "--grace", "-1s", "--data", dir).want(t, 2)
	effectd(t, "verify", "--data", dir).want(t, 0)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d\n%s", code, node.errs)
	}
}

// When the log is on an external NATS server, a rotation of the ledger key cannot be finished until
// the server accepts the new key. This is true even if the log was moved to that server by hand.
func TestRotateLedgerKeyOnExternalServer(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	requireNATSServer(t)
	dir, streams := newLedgerDir(t), filepath.Join(t.TempDir(), "streams")
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	if err := errors.Join(os.Rename(filepath.Join(dir, "nats"), streams), os.WriteFile(filepath.Join(dir, "effectd.yaml"), []byte(singleReplicaConfig), 0o600)); err != nil {
		t.Fatal(err)
	}
	config := func() string { return do("nats-config", "--store", streams).want(t, 0).out }
	server, url := startNATS(t, config())
	t.Cleanup(func() { server.signalAndWait(t, syscall.SIGTERM) })
	loads := func(config string) {
		t.Helper()
		file := slices.IndexFunc(server.cmd.Args, func(arg string) bool { return strings.HasSuffix(arg, ".conf") })
		if err := errors.Join(os.WriteFile(server.cmd.Args[file], []byte(config+longAuthTimeoutConfig), 0o600), syscall.Kill(server.cmd.Process.Pid, syscall.SIGHUP)); err != nil {
			t.Fatal(err)
		}
	}
	key := filepath.Join(dir, "keys", "ledger.nk")
	former := writeTempFile(t, "former.nk", readFile(t, key))
	node := serve(t, dir, "--nats", url, "--nkey", key)
	do("doctor").want(t, 0)

	do("keys", "rotate", "ledger", "--finish").want(t, 1).wantStderr(t, "no key rotation is in progress", "effectd keys rotate ledger")
	do("keys", "rotate", "ledger").want(t, 0).wantStdout(t, "effectd nats-config", "--finish")
	do("keys", "rotate", "ledger", "--finish").want(t, 1).wantStderr(t, "Authorization Violation", "first reload the NATS servers")
	loads(config())
	eventually(t, "the server accepts the next key", func() bool { return do("keys", "rotate", "ledger", "--finish").code == 0 })
	if readFile(t, key) == readFile(t, former) {
		t.Fatal("the key did not change")
	}
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("exit code %d\n%s", code, node.errs)
	}
	node = serve(t, dir, "--nats", url, "--nkey", key)
	do("watch", "--from", "1", "--type", "key-changed", "--count", "1", "--json").want(t, 0).wantStdout(t, `"ledger"`)
	loads(config())
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(20 * time.Millisecond) {
		err := site.LetsIn(t.Context(), embedded.Options{Data: dir, NATSURL: url, NKeyFile: former, Logger: slog.New(slog.DiscardHandler)})
		if errors.Is(err, site.ErrServer) {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the previous key is still accepted: %v", err)
		}
	}
	do("task", "open", "press", "--holder", "main/producer").want(t, 0)
	do("verify").want(t, 0)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d\n%s", code, node.errs)
	}
}

// After a protected payload is shredded, the log still passes verification and `ledger usage` still
// counts the record.
func TestPayloadShred(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	file := filepath.Join(dir, "operations", "charge.yaml")
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, []byte(strings.Replace(string(text), "payload: plain", "payload: protected", 1)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	if r := do("doctor").want(t, 0); !strings.Contains(r.out, "key for the protected payloads of charge") {
		t.Error(r.out)
	}
	node := serve(t, dir)
	do("task", "open", "shop", "--budget", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	e := decodeJSON[wire.Effect](t, do("submit", "-t", "shop", "-o", "charge", `{"account":"alice","amount":5}`, "--wait", "terminal", "--json").want(t, 0))
	for _, says := range []string{"Shredded the data", "already been erased"} {
		if r := do("payload", "shred", string(e.EffectID), "--reason", "test").want(t, 0).wantStdout(t, "sectors", "encrypted", "versions"); !strings.Contains(r.out, says) {
			t.Errorf("%s, want %q", r.out, says)
		}
	}
	r := do("ledger", "usage").want(t, 0)
	for _, says := range []string{"records 1 live state", "producer charge 1"} {
		if !strings.Contains(strings.Join(strings.Fields(r.out), " "), says) {
			t.Errorf("%s\nwant %q", r.out, says)
		}
	}
	if r := do("verify").want(t, 0); !strings.Contains(r.out, "1 protected payload is") || !strings.Contains(r.out, "Every rule holds") {
		t.Error(r.out)
	}
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
}
