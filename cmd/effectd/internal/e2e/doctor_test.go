package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// `doctor` warns about files in operations/ whose names do not end in .yaml or .yml, but it still
// exits with code 0.
func TestDoctorWarnsAboutIgnoredFiles(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	at := func(name string) string { return filepath.Join(dir, "operations", name) }
	if err := os.Rename(at("charge.yaml"), at("charge.yml")); err != nil {
		t.Fatal(err)
	}
	doctor := func(code int, says ...string) string {
		t.Helper()
		r := effectd(t, "doctor", "--data", dir).want(t, code)
		for _, words := range says {
			if !strings.Contains(r.out, words) {
				t.Errorf("doctor's output lacks %q:\n%s", words, r.out)
			}
		}
		return r.out
	}
	if out := doctor(0, "1 contract compiles"); strings.Contains(out, "ignored files") {
		t.Error(out)
	}
	for _, name := range []string{"refund.json", ".charge.yml.swp"} {
		if err := os.WriteFile(at(name), []byte("name: refund\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(at("old"), 0o700); err != nil {
		t.Fatal(err)
	}
	if out := doctor(0, "warning", "1 contract compiles", "ignored files: "+at("refund.json")+"\n"); strings.Contains(out, ".swp") || strings.Contains(out, at("old")) {
		t.Error(out)
	}
	for _, name := range []string{"refund.yml", "more.yaml"} {
		if err := os.WriteFile(at(name), []byte("name: refund\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	doctor(1, "fault", at("refund.yml"), at("more.yaml"))
}

// `doctor` detects that an operation's file was edited after that version of the operation was
// registered, whether or not the node is running.
func TestDoctorDetectsEditToRegisteredContract(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	node := serve(t, dir)
	file := filepath.Join(dir, "operations", "charge.yaml")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	doctor := func(code int, words string) {
		t.Helper()
		if r := effectd(t, "doctor", "--data", dir).want(t, code); !strings.Contains(r.out, words) {
			t.Errorf("doctor's output lacks %q:\n%s", words, r.out)
		}
	}
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	changed := strings.Replace(string(text), "timeout: 30s", "timeout: 40s", 1)
	doctor(0, "no registered operation version has been modified")
	write(changed)
	doctor(1, file+": operation charge version 1 is already registered with a different contract")
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	doctor(1, file+": operation charge version 1 is already registered with a different contract")
	write(string(text))
	doctor(0, "no registered operation version has been modified")
}

// `doctor` reports a program that does not match its pinned digest, and names the affected
// operation.
func TestDoctorChecksPinnedPrograms(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	program := filepath.Join(t.TempDir(), "grant")
	text := "#!/bin/sh\n"
	if err := os.WriteFile(program, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	contract := extractCodeBlocks(readDocPage(t, "adapters.md"), "yaml")[1]
	contract = strings.ReplaceAll(contract, "/usr/local/libexec/grant", program)
	sum := regexp.MustCompile(`[0-9a-f]{64}`).FindString(contract)
	contract = strings.ReplaceAll(contract, sum, string(events.DigestBytes([]byte(text))))
	if err := os.WriteFile(filepath.Join(dir, "operations", "grant.yaml"), []byte(contract), 0o600); err != nil {
		t.Fatal(err)
	}
	says := func(words string) {
		t.Helper()
		if r := effectd(t, "doctor", "--data", dir).want(t, 0); !strings.Contains(r.out, program+" (operation grant): "+words) {
			t.Errorf("doctor's output lacks %q:\n%s", words, r.out)
		}
	}
	says("the program matches the pinned digest")
	if r := effectd(t, "doctor", "--data", dir); !strings.Contains(r.out, "child processes are contained by") {
		t.Errorf("doctor does not report how programs are contained:\n%s", r.out)
	}
	if err := os.Chmod(program, 0o600); err != nil {
		t.Fatal(err)
	}
	// without an execute bit, even root cannot run the file
	says("the node does not have permission to execute the program")
	if err := os.WriteFile(program, []byte(text+"#\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	says("the program's SHA-256 digest does not match")
	if err := os.Remove(program); err != nil {
		t.Fatal(err)
	}
	says("program: no such file")
}

// makeWorldReadable lets all users read a file and enter its parent directories.
func makeWorldReadable(t *testing.T, file string) {
	t.Helper()
	if err := os.Chmod(file, 0o644); err != nil {
		t.Fatal(err)
	}
	top := os.TempDir()
	for dir := filepath.Dir(file); dir != top && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if err := os.Chmod(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for dir := top; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if info, err := os.Stat(dir); err != nil || info.Mode().Perm()&0o011 == 0 {
			t.Skipf("other users cannot enter %s, which contains the test's files: %v", dir, err)
		}
	}
}

// `doctor` reports a world-readable secret file as a fault only if other users can also enter the
// directories that contain it.
func TestDoctorReportsExposedSecrets(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	writeFileInDir(t, dir, "operations/pay.yaml", "name: pay\nversion: 1\npayload: plain\ninput: {type: object}\nresource: x\nsecrets: [TOKEN]\n"+
		"adapter: {kind: http, method: POST, url: \"http://127.0.0.1:1/\", headers: {Authorization: \"${secret.TOKEN}\"}}\n")
	if err := os.MkdirAll(filepath.Join(dir, "secrets"), 0o755); err != nil {
		t.Fatal(err)
	}
	secret := writeFileInDir(t, dir, "secrets/TOKEN", "t")
	if err := os.Chmod(secret, 0o644); err != nil {
		t.Fatal(err)
	}
	doctor := func(code int, says string) {
		t.Helper()
		effectd(t, "doctor", "--data", dir).want(t, code).wantStdout(t, "TOKEN of pay: "+says)
	}
	doctor(0, "stored in a file")
	makeWorldReadable(t, secret)
	doctor(1, secret+" is readable by other users")
	if err := os.Chmod(secret, 0o600); err != nil {
		t.Fatal(err)
	}
	doctor(0, "stored in a file")
}

// On a node that was set up with `effectd join`, `doctor` does not require any users, policy or
// operations to be configured. It also reports why the node is not ready.
func TestDoctorExplainsWhyJoinedNodeIsNotReady(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	requireNATSServer(t)
	dir, url, own := createLedgerOnExternalServer(t)
	on := []string{"--nats", url, "--nkey", own}
	serve(t, dir, on...)
	second := filepath.Join(t.TempDir(), "second")
	effectd(t, append([]string{"join", "--data", second}, on...)...).want(t, 0)
	appendToFile(t, filepath.Join(second, "effectd.yaml"), longFailoverTimeoutConfig)
	doctor := func(code int, words ...string) {
		t.Helper()
		effectd(t, "doctor", "--data", second).want(t, code).wantStdout(t, words...)
	}
	doctor(0, "heads.key is missing", "not running", "effectd serve --data "+second+" --nats URL --nkey FILE")
	effectd(t, "ledger", "status", "--data", second).want(t, 2).wantStderr(t, "no copy of the ledger's users", "effectd policy fetch")

	key, err := os.ReadFile(filepath.Join(dir, "keys", "heads.key"))
	if err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, second, "keys/heads.key", string(key))
	node := serve(t, second, on...)
	doctor(0, "the signing key is present", "ready, running on "+url)
	stopNode(t, node)

	writeFileInDir(t, second, "effectd.yaml", singleReplicaConfig+"disk_reserve: 1000TiB\n")
	serve(t, second, on...)
	doctor(1, "and disk_reserve is")
}

func TestStandbyWithoutSecretIsReported(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	requireNATSServer(t)
	dir, url, own := createLedgerOnExternalServer(t)
	setUpChargeService(t, dir)
	on := []string{"--nats", url, "--nkey", own}
	serve(t, dir, on...)
	second := filepath.Join(t.TempDir(), "second")
	effectd(t, append([]string{"join", "--data", second}, on...)...).want(t, 0)
	appendToFile(t, filepath.Join(second, "effectd.yaml"), longFailoverTimeoutConfig+"node: spare\n")
	serve(t, second, on...)
	status := func() string { return effectd(t, "ledger", "status", "--data", dir).out }
	lack := "lacks the secret " + payments.Token + " of operation charge"
	eventually(t, "the status names the node and the secret", func() bool { return containsInOrder(status(), "node spare", lack) })
	for _, data := range []string{dir, second} {
		effectd(t, "doctor", "--data", data).want(t, 1).wantStdout(t, lack)
	}
	supplyChargeSecret(t, second)
	eventually(t, "the warning has ended", func() bool { return !containsInOrder(status(), payments.Token) })
	writeFileInDir(t, second, "secrets/"+payments.Token, "another\n")
	eventually(t, "the status reports another value", func() bool { return containsInOrder(status(), "node spare", "differs", payments.Token) })
	if err := os.Remove(filepath.Join(dir, "secrets", payments.Token)); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the status names the leader", func() bool { return containsInOrder(status(), "the leader "+lack, "give node ", "or stop that node") })
}

func TestDoctorNamesDefaultTenantAmongOthers(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "\npermit (principal, action, resource);")
	b.pay("a", "A", http.StatusPaymentRequired)
	if r := b.do("doctor"); strings.Contains(r.out, "tenant main") {
		t.Errorf("doctor printed:\n%s\nwant no name for the only tenant", r.out)
	}
	b.do("user", "add", "boss", "--role", "operator", "--tenant", "acme").want(t, 0)
	b.do("doctor").wantStdout(t, "in tenant main, ")
}
