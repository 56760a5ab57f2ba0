package e2e

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/root"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit/certtest"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

var contextCommandPattern = regexp.MustCompile(`(?m)^nats context add .*$`)

// contextCommands returns the lines of an output that add contexts.
func contextCommands(output string) string {
	return strings.Join(contextCommandPattern.FindAllString(output, -1), "\n")
}

var firstCommandPattern = regexp.MustCompile(`(?m)^ +nats --context .*$`)

// firstCommands returns the lines of an output that use contexts, and checks their number.
func firstCommands(t *testing.T, output string, want int) []string {
	t.Helper()
	found := firstCommandPattern.FindAllString(output, -1)
	if len(found) != want {
		t.Fatalf("commands that use a context = %q, want %d\n%s", found, want, output)
	}
	return found
}

// A natsUser has a directory of contexts, and no other configuration of the nats tool.
type natsUser struct {
	t      *testing.T
	config string
}

func newNATSUser(t *testing.T) natsUser { return natsUser{t, t.TempDir()} }

// sh runs a script that uses the nats tool, and returns its output.
func (u natsUser) sh(script string) string {
	u.t.Helper()
	tool := findNATSCLI()
	skipUnless(u.t, tool != "", "the nats command")
	ctx, cancel := context.WithTimeout(u.t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-eu", "-c", script)
	cmd.Dir = u.config
	cmd.Env = []string{"PATH=" + filepath.Dir(tool) + ":" + os.Getenv("PATH"), "XDG_CONFIG_HOME=" + u.config, "NATS_TIMEOUT=" + waitTimeout.String()}
	out, err := cmd.CombinedOutput()
	if err != nil {
		u.t.Fatalf("%s: %v, want success\n%s", script, err, out)
	}
	return string(out)
}

func (u natsUser) wantOutput(script, want string) {
	u.t.Helper()
	if got := u.sh(script); !strings.Contains(got, want) {
		u.t.Errorf("%s printed %q, want %q", script, got, want)
	}
}

func (u natsUser) writeContext(name string, settings map[string]any) {
	u.t.Helper()
	dir := filepath.Join(u.config, "nats", "context")
	text, err := json.Marshal(settings)
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		u.t.Fatal(err)
	}
	writeFileInDir(u.t, dir, name+".json", string(text))
}

func (u natsUser) effectd(args ...string) cmdResult {
	u.t.Helper()
	return invocation{env: map[string]string{"XDG_CONFIG_HOME": u.config}, dir: u.config}.run(u.t, args...)
}

func readNATSURL(t *testing.T, dir string) string {
	t.Helper()
	node, err := nodefile.Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	return node.NATSURL
}

// With only the lines that effectd prints, a producer and an auditor get their first reply from the
// nats tool (docs/reference/commands.md).
func TestPrintedContextsGetFirstReply(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, transport := range []string{"plain", "tls"} {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			u, listen := newNATSUser(t), fmt.Sprint("127.0.0.1:", porttest.Free(t))
			owner := invocation{dir: t.TempDir(), env: map[string]string{"EFFECTD_LISTEN": listen, "EFFECTD_DATA": `it's "my" data`}}
			dir := filepath.Join(owner.dir, owner.env["EFFECTD_DATA"])
			lines := owner.run(t, "init", "--example").want(t, 0).wantStderr(t, "effects.api.main.producer.effect.submit", "effects.requests.main.producer").err
			first := firstCommands(t, lines, 2)
			if transport == "tls" {
				certtest.New(t).Issue(t, dir, "node.test", time.Now().Add(time.Hour))
				appendToFile(t, filepath.Join(dir, "effectd.yaml"), "\ntls: {cert: server.pem, key: server.key}\n")
				lines = owner.run(t, "user", "list", "--nats-contexts").want(t, 0).out
			}
			u.sh(contextCommands(lines))
			node := serve(t, dir, "--listen", listen)
			u.wantOutput(first[0], `"note"`)
			u.wantOutput(first[1], "Nats-Expected-Last-Sequence")
			u.effectd("task", "open", "press", "--budget", "notes=1", "--holder", "producer", "--nats-context", "effectd-operator").want(t, 0)
			u.wantOutput(`nats --context effectd-producer req effects.api.main.producer.effect.submit '{"task_id": "press", "operation": "note",
				"run_id": "r", "causal_id": "s", "wait": "terminal", "timeout_ms": 60000, "payload": {"name": "a", "text": "b"}}'`, `"succeeded"`)
			u.wantOutput("nats --context effectd-auditor stream get EFFECTS 2", "Nats-Expected-Last-Sequence: 1")
			u.effectd("verify", "--nats-context", "effectd-auditor").want(t, 0)

			for _, command := range [][]string{{"add", "--role", "operator"}, {"rotate"}} {
				u.sh(contextCommands(owner.run(t, slices.Concat([]string{"user"}, command, []string{"--tenant", "eu", "producer"})...).want(t, 0).err))
				u.wantOutput("nats --context effectd-eu.producer req effects.api.eu.producer.ledger.status '{}'", `"ledger_id"`)
			}

			for _, command := range [][]string{{"add", "--role", "producer"}, {"rotate"}} {
				lines := owner.run(t, slices.Concat([]string{"user"}, command, []string{"--tenant", "eu", "shop"})...).want(t, 0).err
				u.sh(contextCommands(lines))
				u.wantOutput(firstCommands(t, lines, 1)[0], `"name":"note"`)
			}

			u.sh("nats --context effectd-producer sub --count 1 --wait 100ms _INBOX.default || true")
			eventually(t, "the node explains the denied inbox", func() bool { return strings.Contains(node.errs.String(), "must set the inbox prefix") })
		})
	}
}

// A printed command adds the same context, whichever context is in use.
func TestPrintedContextsCopyNoOtherContext(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	lines := contextCommands(effectd(t, "init", "--data", dir).want(t, 0).err)
	add := func(before string, other map[string]any) string {
		u := newNATSUser(t)
		u.writeContext("other", other)
		u.sh(before + "\n" + lines)
		return readFile(t, filepath.Join(u.config, "nats", "context", "effectd-producer.json"))
	}
	want := add("", nil)
	for _, before := range []string{"export NATS_CONTEXT=other", "nats context select other", "export NATS_CONTEXT=missing"} {
		// Credentials make a copy fail, and other settings make it wrong.
		for _, other := range []map[string]any{{"user": "shop", "password": "secret"}, {"jetstream_domain": "hub"}} {
			if got := add(before, other); got != want {
				t.Errorf("context after %q = %s, want %s", before, got, want)
			}
		}
	}
}

func TestPrintedContextsFollowTheDirectory(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	run := func(listen string, args ...string) cmdResult {
		t.Helper()
		return invocation{env: map[string]string{"EFFECTD_LISTEN": listen, "EFFECTD_DATA": dir}}.run(t, args...)
	}
	list := func(listen string) cmdResult { return run(listen, "user", "list", "--nats-contexts") }
	key := filepath.Join(dir, "keys", "producer.nk")
	line := "nats context add effectd-producer --server nats://127.0.0.1:4222 --nkey " + hint.Quote(key) + " --inbox-prefix _INBOX.main.producer --context=\n"
	created := run("", "init").want(t, 0).wantStderr(t, line, "no reply")
	if seed := strings.TrimSpace(readFile(t, key)); strings.Contains(created.out+created.err, seed) {
		t.Errorf("init printed the seed, want only its path")
	}
	if r := run("", "user", "add", "quiet", "--role", "producer", "--json").want(t, 0); r.err != "" {
		t.Errorf("stderr with --json = %q, want none", r.err)
	}

	firstCommands(t, run("", "user", "add", "witness", "--role", "auditor", "--no-log").want(t, 0).err, 0)
	created.wantStderr(t, "effectd schema request.effect.submit")
	run("", "schema", "effect.submit").want(t, 0).wantStdout(t, run("", "schema", "request.effect.submit").want(t, 0).out)

	list("0.0.0.0:4333").want(t, 0).wantStdout(t, "--server nats://127.0.0.1:4333 ")
	list("[::1]:4333").want(t, 0).wantStdout(t, "--server 'nats://[::1]:4333' ")
	list("127.0.0.1:0").want(t, 4).wantStderr(t, "start the node")
	run("127.0.0.1:0", "user", "add", "later", "--role", "producer").want(t, 0).wantStderr(t, "--server URL ")

	const foreignKey = "UB5V3M6RYOC4BUUPRAVABRU7GVPSIVWE3B3TQRODVNS27PGXVWQOIS57"
	run("", "user", "rotate", "later", "--public-key", foreignKey).want(t, 0).wantStderr(t, "--nkey FILE ")
	run("", "user", "add", "guest", "--role", "producer", "--expires", "1h").want(t, 0)
	editFile(t, filepath.Join(dir, "users.yaml"), func(text string) string {
		return regexp.MustCompile(`(expires_at: "?)\d{4}`).ReplaceAllString(text, "${1}2020")
	})
	r := list("").want(t, 0).wantStdout(t, line).wantStderr(t, "main/guest has expired")
	if contextCommands(r.out)+"\n" != r.out || strings.Contains(r.out, "later") || strings.Contains(r.out, "guest") {
		t.Errorf("stdout = %q, want only the commands of users who can connect", r.out)
	}
	run("", "user", "list", "--nats-contexts", "--json").want(t, 0).wantStdout(t, `{"user":"main/producer","context":"effectd-producer","command":"nats `)

	ca := certtest.New(t)
	ca.Issue(t, dir, "node.test", time.Now().Add(time.Hour))
	appendToFile(t, filepath.Join(dir, "effectd.yaml"), fmt.Sprintf("\ntls: {cert: server.pem, key: server.key, ca: %q}\n", ca.File))
	list("").want(t, 0).wantStdout(t, "--server tls://127.0.0.1:4222 ", "--tlsca "+hint.Quote(ca.File))
	list("127.0.0.2:4222").want(t, 0).wantStdout(t, "--server tls://node.test:4222 ").wantStderr(t, "not valid for 127.0.0.2")
	certtest.New(t).Issue(t, dir, "node.test", time.Now().Add(time.Hour))
	list("").want(t, 0).wantStdout(t, "--tlsca "+hint.Quote(filepath.Join(dir, "server.pem")))
}

// A context selects its own ledger and user, or the command fails. It never falls back to the local
// ledger, and is never used unasked (docs/reference/commands.md).
func TestNATSContextSelectsOnlyItsLedger(t *testing.T) {
	t.Parallel()
	u, local, remote := newNATSUser(t), newLedgerDir(t), newLedgerDir(t)
	serve(t, local)
	serve(t, remote)
	url, key := readNATSURL(t, remote), filepath.Join(remote, "keys", "operator.nk")
	seed := strings.TrimSpace(readFile(t, key))
	write := func(name, user string, more ...any) {
		settings := map[string]any{"url": url, "nkey": filepath.Join(remote, "keys", user+".nk"), "inbox_prefix": "_INBOX.main." + user,
			"description": "any", "token": "", "tls_first": false, "windows_ca_certs_match": nil}
		for pair := range slices.Chunk(more, 2) {
			settings[pair[0].(string)] = pair[1]
		}
		u.writeContext(name, settings)
	}
	env := map[string]string{"XDG_CONFIG_HOME": u.config, "EFFECTD_DATA": local, "KEYS": filepath.Dir(key), "NATS_URL": url, "NATS_CONTEXT": "ops"}
	run := func(args ...string) cmdResult {
		t.Helper()
		return invocation{env: env}.run(t, args...)
	}
	ledgerOf := func(args ...string) any {
		t.Helper()
		return decodeJSON[map[string]any](t, run(append([]string{"ledger", "status", "--json"}, args...)...).want(t, 0))["ledger_id"]
	}
	write("ops", "operator", "nkey", writeTempFile(t, "renamed.nk", seed))
	writeFileInDir(t, filepath.Join(u.config, "nats"), "context.txt", "ops")
	if got, want := ledgerOf(), ledgerOf("--data", local); got != want {
		t.Errorf("ledger without the flag = %v, want the local %v", got, want)
	}

	env["EFFECTD_URL"], env["EFFECTD_TOKEN"] = fmt.Sprint("http://127.0.0.1:", porttest.Free(t)), "unused"
	write("variable", "operator", "nkey", "file://$KEYS/operator.nk", "inbox_prefix", "")
	write("keyless", "operator", "nkey", "")
	for _, args := range [][]string{{"ops"}, {"ops", "--as", "operator"}, {"variable"}, {"keyless", "--nkey", key}} {
		if got, want := ledgerOf(append([]string{"--nats-context"}, args...)...), ledgerOf("--data", remote); got != want {
			t.Errorf("ledger with %v = %v, want %v", args, got, want)
		}
	}

	inHome := natsUser{t, filepath.Join(t.TempDir(), ".config")}
	inHome.writeContext("test-in-home", map[string]any{"url": url, "nkey": "~/.config/test-in-home.nk", "inbox_prefix": "_INBOX.main.operator"})
	writeFileInDir(t, inHome.config, "test-in-home.nk", seed)
	invocation{env: map[string]string{"HOME": filepath.Dir(inHome.config)}}.run(t, "list", "--nats-context", "test-in-home").want(t, 0)

	for want, args := range map[string][]string{
		"is not the name": {""}, `"../context/ops" is not`: {"../context/ops"}, "no NATS context missing": {"missing"}, `neither "nkey"`: {"keyless"},
		"--nats cannot": {"ops", "--nats", url}, "--nkey cannot": {"ops", "--nkey", key}, "--creds cannot": {"ops", "--creds", key},
		"--api-url cannot": {"ops", "--api-url", env["EFFECTD_URL"]}, "belongs to main/operator": {"ops", "--as", "auditor"},
	} {
		run(append([]string{"ledger", "status", "--nats-context"}, args...)...).want(t, 2).wantStderr(t, want)
	}
	run("doctor", "--nats-context", "ops").want(t, 2).wantStderr(t, "the ledger's own key")
	for _, setting := range [][2]any{{"token", seed}, {"password", seed}, {"user_seed", seed}, {"tls_first", true}, {"socks_proxy", "proxy"},
		{"nsc", "nsc://o/a/u"}, {"jetstream_api_prefix", "JS"}, {"a_later_setting", 1}, {"ca", 1}, {"ca", "missing.pem"}, {"nkey", seed},
		{"nkey", "data:;base64," + seed}, {"creds", "op://vault/item"}, {"url", strings.Replace(url, "//", "//"+seed+"@", 1)}} {
		write("odd", "operator", setting[:]...)
		if r := run("list", "--nats-context", "odd").want(t, 2).wantStderr(t, fmt.Sprintf("%q", setting[0])); strings.Contains(r.err, seed) {
			t.Errorf("the error for %s quotes its secret, want only its name", setting[0])
		}
	}

	// A suggested command keeps the context, or names another role's context of the same server.
	write("effectd-producer", "producer")
	write("effectd-operator", "operator", "url", readNATSURL(t, local))
	run("task", "close", "none", "--nats-context", "ops").want(t, 1).wantStderr(t, "effectd task tree --nats-context ops")
	open := []string{"task", "get", "none", "--nats-context", "effectd-producer"}
	run(open...).want(t, 1).wantStderr(t, "effectd task open --nats-context NAME ")
	write("effectd-operator", "operator")
	run(open...).want(t, 1).wantStderr(t, "effectd task open --nats-context effectd-operator ")
}

func TestEveryCommandWithNATSHasNATSContext(t *testing.T) {
	t.Parallel()
	parser, err := root.NewParser(new(root.Commands))
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range parser.Model.Leaves(false) {
		has := func(name string) bool {
			return slices.ContainsFunc(command.Flags, func(f *kong.Flag) bool { return f.Name == name })
		}
		if !has("nats") && !has("nats-context") {
			continue
		}
		for _, name := range []string{"nats", "nats-context", "nkey", "creds", "tls-ca", "tls-cert", "tls-key", "js-domain"} {
			if !has(name) {
				t.Errorf("%s lacks --%s, want every flag that a context can set", command.Path(), name)
			}
		}
	}
}
