package e2e

import (
	"bufio"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/certtest"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const (
	typeScriptClientDir = repoDir + "/events/client/typescript"
	nodeJSLink          = "selected-node"
)

// setUpNodeJSProject copies the TypeScript client to a temporary directory, and links it to the npm
// dependencies that `.ci/run` has installed. It returns the path of the copy.
func setUpNodeJSProject(t *testing.T) string {
	t.Helper()
	_, err := exec.LookPath("node")
	skipUnless(t, err == nil, "node")
	modules, err := filepath.Abs(repoDir + "/bin/node_modules")
	if err != nil {
		t.Fatal(err)
	}
	skipUnless(t, exists(filepath.Join(modules, "@nats-io/transport-node")), "@nats-io/transport-node in bin")
	client := copyTypeScriptClient(t)
	if err := os.Symlink(modules, filepath.Join(filepath.Dir(client), "node_modules")); err != nil {
		t.Fatal(err)
	}
	return client
}

// onEachNodeJS runs a test with the oldest and the newest supported Node.js, each in its own copy of
// the client. The project has a link to that version, which [runNodeJS] prefers to the PATH.
func onEachNodeJS(t *testing.T, test func(t *testing.T, client string)) {
	t.Helper()
	for _, version := range []string{"node20", "node26"} {
		program := installedInBin(t, version+"/bin/node")
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			client := setUpNodeJSProject(t)
			if err := os.Symlink(program, filepath.Join(client, nodeJSLink)); err != nil {
				t.Fatal(err)
			}
			test(t, client)
		})
	}
}

// copyTypeScriptClient copies the TypeScript client's source files.
func copyTypeScriptClient(t *testing.T) string {
	t.Helper()
	client := filepath.Join(t.TempDir(), "client")
	for _, part := range []string{"lib", "test"} {
		if err := os.CopyFS(filepath.Join(client, part), os.DirFS(filepath.Join(typeScriptClientDir, part))); err != nil {
			t.Fatal(err)
		}
	}
	for _, file := range []string{"package.json", "prepare.js", "tsconfig.json", "index.d.ts", "index.d.cts", "testing.d.ts", "testing.d.cts", "wire.d.ts", "README.md"} {
		text, err := os.ReadFile(filepath.Join(typeScriptClientDir, file))
		if err == nil {
			err = os.WriteFile(filepath.Join(client, file), text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return client
}

// runNodeJS runs Node.js, and fails the test if it exits with an error.
func runNodeJS(t *testing.T, dir string, env []string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	program := "node"
	if link := filepath.Join(dir, nodeJSLink); exists(link) {
		program = link
	}
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("node %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// runNodeJSTests runs the given files with the Node.js test runner. It fails t if any of their
// tests fails or is skipped.
func runNodeJSTests(t *testing.T, client string, env []string, files ...string) {
	t.Helper()
	out := runNodeJS(t, client, env, append([]string{"--test", "--test-reporter=tap"}, files...)...)
	if strings.Contains(out, "# SKIP") || !strings.Contains(out, "\n# fail 0") || strings.Contains(out, "\n# pass 0") {
		t.Errorf("not all tests were run:\n%s", out)
	}
	t.Log(out)
}

// The TypeScript client has the same version as effectd, and its wire.d.ts matches the generated
// types.
func TestTypeScriptClientIsUpToDate(t *testing.T) {
	t.Parallel()
	var packed struct{ Version string }
	text, err := os.ReadFile(filepath.Join(typeScriptClientDir, "package.json"))
	if err == nil {
		err = json.Unmarshal(text, &packed, json.MatchCaseInsensitiveNames(true))
	}
	if err != nil || packed.Version != site.Version {
		t.Errorf("%v: version %s, the program is %s", err, packed.Version, site.Version)
	}
	declared, err := os.ReadFile(filepath.Join(typeScriptClientDir, "wire.d.ts"))
	if err != nil || effectd(t, "schema", "--typescript").want(t, 0).out != string(declared) {
		t.Errorf("%v: effectd schema --typescript > events/client/typescript/wire.d.ts", err)
	}
	effectd(t, "schema", "--typescript", "reply.effect").want(t, 2).wantStderr(t, "does not accept a schema name")
}

// The TypeScript client and the documented examples pass the type checker.
func TestTypeScriptClientPassesTypeCheck(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	client := setUpNodeJSProject(t)
	compiler := filepath.Join(filepath.Dir(client), "node_modules", "typescript", "bin", "tsc")
	skipUnless(t, exists(compiler), "typescript in bin")
	for i, program := range extractCodeBlocks(readDocPage(t, "clients.md"), "ts") {
		if err := os.WriteFile(filepath.Join(client, "test", fmt.Sprintf("page%d.ts", i)), []byte(program), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	runNodeJS(t, client, nil, compiler)
	// The same files also type-check in a project that sets "target" but not "lib" or "types".
	const plain = `{"compilerOptions": {"noEmit": true, "strict": true, "target": "es2022", "module": "nodenext", "types": []}, "files": ["test/page0.ts"]}`
	if err := os.WriteFile(filepath.Join(client, "plain.json"), []byte(plain), 0o600); err != nil {
		t.Fatal(err)
	}
	runNodeJS(t, client, nil, compiler, "--project", "plain.json")
}

// The TypeScript client passes the test cases that all client libraries share.
func TestTypeScriptClientPassesSharedCases(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	onEachNodeJS(t, runTypeScriptSharedCases)
}

func runTypeScriptSharedCases(t *testing.T, client string) {
	srv := testkit.StartNATS(t, &server.Options{})
	cases, err := filepath.Abs(repoDir + "/events/client/testdata/cases/cases.json")
	if err != nil {
		t.Fatal(err)
	}
	runNodeJSTests(t, client, []string{"EFFECTD_TEST_NATS=" + srv.ClientURL(), "EFFECTD_TEST_CASES=" + cases, fmt.Sprint("EFFECTD_TEST_NOBODY=nats://127.0.0.1:", porttest.Free(t))},
		"test/cases.test.js", "test/client.test.js", "test/request.test.js", "test/result.test.js")
	runNodeJSTests(t, client, []string{"EFFECTD_TEST_ONCE_CASES=" + filepath.Join(filepath.Dir(cases), "once.json")}, "test/oncecases.test.js", "test/once.test.js", "test/watch.test.js",
		"test/evidence.test.js")
}

// shipContract defines an operation that is performed by an executor.
const shipContract = `name: ship
version: 1
input: {type: object, required: [order], additionalProperties: false, properties: {order: {type: string}}}
resource: order/${payload.order}
exposes: [order]
timeout: 30s
adapter: {kind: nats}
outcomes:
  - {when: response.status == 0, outcome: succeeded, provider_ref: response.json.result.parcel}
  - {when: response.status == 1, outcome: failed}
  - {when: response.status == 2, outcome: no_effect}
`

// The TypeScript client can submit effects, sign approvals and run executors against a real ledger.
func TestTypeScriptClientEndToEnd(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	onEachNodeJS(t, runTypeScriptNodeTests)
}

func TestTypeScriptOnceAgainstDev(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	onEachNodeJS(t, runTypeScriptOnceTests)
}

// runTypeScriptOnceTests starts `effectd dev`, and runs a client's tests of `once` against it.
func runTypeScriptOnceTests(t *testing.T, client string) {
	project := invocation{dir: t.TempDir()}
	project.start(t, "dev", "--console", "127.0.0.1:0")
	runNodeJSTests(t, client, []string{"EFFECTD_TEST_DEV=" + filepath.Join(project.dir, cli.DefaultDataDir)}, "test/oncenode.test.js")
}

// runTypeScriptNodeTests starts a node, and runs the tests of a client that need one.
func runTypeScriptNodeTests(t *testing.T, client string) {
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	if err := os.WriteFile(filepath.Join(dir, "operations", "ship.yaml"), []byte(shipContract), 0o600); err != nil {
		t.Fatal(err)
	}
	policy, err := os.OpenFile(filepath.Join(dir, "policy.cedar"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, err = policy.WriteString(`
permit (principal in Role::"producer", action == Action::"request_approval", resource);
forbid (principal, action == Action::"commit", resource == Operation::"charge") when { context.max_cost.usd_cents >= 1000 };
`)
	if err := errors.Join(err, policy.Close()); err != nil {
		t.Fatal(err)
	}
	serve(t, dir)
	runNodeJSTests(t, client, []string{"EFFECTD_TEST_DATA=" + dir}, "test/node.test.js")
}

// A client that opens a data directory trusts the node's certificate.
func TestTypeScriptClientWithTLS(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	client := setUpNodeJSProject(t)
	dir := newLedgerDir(t)
	certtest.New(t).Issue(t, dir, "ledger.test", time.Now().Add(time.Hour))
	writeFileInDir(t, dir, "effectd.yaml", "tls: {cert: server.pem, key: server.key}\n")
	serve(t, dir)
	out := runNodeJS(t, client, []string{"EFFECTD_TEST_DATA=" + dir}, "--input-type=module", "--eval", `
		import { open } from "@effectd/client";
		const effectd = await open({ data: process.env.EFFECTD_TEST_DATA, user: "producer" });
		console.log(effectd.nats.info.tls_required, (await effectd.call("ledger.status", {})).trusted);
		await effectd.close();
	`)
	if out != "true true\n" {
		t.Error(out)
	}
}

// A client reconnects after its user's key is rotated, and reports an error after the user is
// removed.
func TestTypeScriptClientReconnectsAfterKeyRotation(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	client := setUpNodeJSProject(t)
	dir := newLedgerDir(t)
	serve(t, dir)
	cmd := exec.Command("node", "--input-type=module", "--eval", `
		import { createInterface } from "node:readline";
		import { open } from "@effectd/client";
		const effectd = await open({ data: process.env.EFFECTD_TEST_DATA, user: "producer" });
		console.log("open");
		for await (const timeout of createInterface(process.stdin)) {
			const result = await effectd.wait({ run: "r", step: "s" }, { timeout: Number(timeout) }).catch((error) => error);
			console.log(result.code ?? result.message);
		}
		await effectd.close();
	`)
	cmd.Dir, cmd.Env = client, append(os.Environ(), "EFFECTD_TEST_DATA="+dir)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var errs strings.Builder
	cmd.Stderr = &errs
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = in.Close(); _ = cmd.Wait() }()
	lines := bufio.NewScanner(out)
	says := func(words string) {
		t.Helper()
		if !lines.Scan() || !strings.Contains(lines.Text(), words) {
			t.Fatalf("%q, want %q\n%s", lines.Text(), words, &errs)
		}
	}
	says("open")
	effectd(t, "user", "rotate", "producer", "--data", dir).want(t, 0)
	_, _ = io.WriteString(in, "60000\n")
	says("unknown_effect")
	effectd(t, "user", "remove", "producer", "--data", dir).want(t, 0)
	eventually(t, "the client reports the rejected key", func() bool {
		_, _ = io.WriteString(in, "500\n")
		if !lines.Scan() {
			t.Fatalf("the client exited, want it to report the rejected key\n%s", &errs)
		}
		return strings.Contains(lines.Text(), "no longer accepts the key of main/producer")
	})
}

// Each payment is sent at most once, even if the client retries it while the node is killed and
// restarted.
func TestTypeScriptClientSurvivesNodeKill(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const payments = 200
	client := setUpNodeJSProject(t)
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	address := fmt.Sprint("127.0.0.1:", porttest.Free(t))
	begin := func() *backgroundCmd {
		return startChildProcess(t, exec.Command(testkit.Effectd(t), "serve", "--data", dir, "--listen", address, "--json"))
	}
	node := begin()
	effectd(t, "task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer", "--data", dir).want(t, 0)
	ended := make(chan struct{})
	t.Cleanup(func() { <-ended })
	go func() {
		defer close(ended)
		runNodeJSTests(t, client, []string{"EFFECTD_TEST_KILLED=nats://" + address, "EFFECTD_TEST_KEY=" + filepath.Join(dir, "keys", "producer.nk"), fmt.Sprint("EFFECTD_TEST_PAYMENTS=", payments)},
			"test/killed.test.js")
	}()
	for begun := time.Now(); ; time.Sleep(time.Millisecond) {
		if n, _ := service.Charges(); n >= payments/10 {
			break
		} else if time.Since(begun) > waitTimeout {
			t.Fatalf("%d charges", n)
		}
	}
	node.signalAndWait(t, syscall.SIGKILL)
	before, _ := service.Charges()
	begin()
	<-ended

	run := decodeJSON[wire.Run](t, effectd(t, "run", "get", "killed", "--json", "--data", dir).want(t, 0))
	charged, again := service.Charges()
	done := int(run.Outcomes[events.OutcomeSucceeded])
	if before == payments || charged == before {
		t.Errorf("the node was killed when there was nothing to repeat: %d charges before, %d after", before, charged)
	}
	if again > 0 || charged < done || charged > done+int(run.Effects[wire.StateUnknown]) {
		t.Errorf("%d charges, %d sent again: %+v", charged, again, run)
	}
	if n := run.Effects[wire.StateSettled] + run.Effects[wire.StateUnknown]; n != payments {
		t.Errorf("%d effects: %+v", n, run)
	}
}

// The steps in the TypeScript client's README work when the client is installed from its source
// directory. The client can also be installed from a package archive.
func TestTypeScriptReadmeInstructionsWork(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	client, dir := copyTypeScriptClient(t), t.TempDir()
	text, err := os.ReadFile(filepath.Join(client, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	page := strings.ReplaceAll(string(text), "/path/to/effectd/events/client/typescript", client)
	for _, program := range extractCodeBlocks(page, "js") {
		name, _, _ := strings.Cut(strings.TrimPrefix(program, "// "), "\n")
		if err := os.WriteFile(filepath.Join(dir, name), []byte(program), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, b := range parseShellBlocks(page) {
		b.run(t, dir)
	}
	task := decodeJSON[wire.Task](t, effectd(t, "task", "get", "march", "--json", "--data", filepath.Join(dir, "effectd-data")).want(t, 0))
	if spent := task.Budgets["cents"].Spent; spent != 25000 {
		t.Errorf("%d cents are spent", spent)
	}

	packed := docShellBlock{text: "npm pack --silent --pack-destination " + dir + " " + client + "\nnpm uninstall --silent @effectd/client\nnpm install --silent ./effectd-client-*.tgz\nnode pay.mjs | grep succeeded\n"}
	packed.run(t, dir)
}
