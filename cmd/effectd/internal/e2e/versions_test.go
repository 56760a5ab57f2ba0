package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// writeVersion replaces the file of "pay" with another version that has more lines.
func (b *books) writeVersion(version, more string) {
	b.t.Helper()
	writeFileInDir(b.t, b.dir, "operations/pay.yaml", strings.Replace(b.source, "version: 1", "version: "+version, 1)+more+"\n")
}

func TestNewVersionClosesEarlierOnes(t *testing.T) {
	t.Parallel()
	const blocked = "conditions: [{when: payload.invoice != 'blocked'}]\n"
	b := openBooks(t, "", "")
	b.pay("throttled", "a", 429, "--version", "1")
	b.writeVersion("2", blocked)
	b.do("policy", "apply").want(t, 0)
	b.do(payArgs("avoids", "blocked", "--version", "1")...).want(t, 1).wantStderr(t, "operation_retired", "name version 2", "also_accept")
	b.pay("throttled", "a", 201, "--version", "1", "--retry")
	b.do("operation", "list").want(t, 0).wantStdout(t, "pay v1 (closed)")
	b.do("doctor").want(t, 0)

	const avoids = "version 1 of pay takes new steps, so a request that names it avoids these safeguards of the newest version: conditions[0];"
	b.writeVersion("3", blocked+"also_accept: [1, 2]")
	b.do("policy", "apply").want(t, 0).wantStderr(t, avoids)
	b.pay("pinned", "b", 201, "--version", "1")
	b.do("doctor").want(t, 1).wantStdout(t, avoids)
	b.writeVersion("4", blocked+"also_accept: [2]")
	b.do("policy", "apply").want(t, 0)
	b.do("doctor").want(t, 0)
	b.close(2)
}

func TestNewBusinessKeyNeedsSince(t *testing.T) {
	t.Parallel()
	b := &books{t: t, dir: newLedgerDir(t)}
	b.addService("", "")
	node := serve(t, b.dir)
	b.do("task", "open", "shop", "-b", "usd_cents=100000", "--holder", "producer").want(t, 0)
	b.pay("first", "a", 201)
	b.pay("second", "b", 201)
	b.pay("declined", "c", 402)
	b.writeVersion("2", uniqueInvoice)
	wantRefused := func() {
		t.Helper()
		for _, verb := range []string{"check", "apply"} {
			b.do("policy", verb).want(t, 1).wantStderr(t, "pay.yaml", "2 earlier effects of pay", `"since: 2"`)
		}
		effectd(t, "operation", "check", filepath.Join(b.dir, "operations/pay.yaml")).want(t, 1).wantStdout(t, "2 earlier effects of pay")
	}
	wantRefused()
	node.signalAndWait(t, syscall.SIGTERM)
	wantRefused()
	serve(t, b.dir)
	b.do("doctor").want(t, 1).wantStdout(t, "2 earlier effects of pay")

	// A later version that keeps the line loads together with the one that it names.
	const accepted = `unique: {key: "${payload.invoice}", since: 2}`
	b.writeVersion("2", accepted)
	writeFileInDir(t, b.dir, "operations/a-later-one.yaml", strings.Replace(b.source, "version: 1", "version: 3", 1)+accepted)
	b.do("policy", "check").want(t, 0)
	b.do("policy", "apply").want(t, 0)
	b.pay("third", "d", 201)
	b.do(payArgs("again", "d")...).want(t, 1).wantStderr(t, "duplicate_effect")
	b.do("verify").want(t, 0)
}

func TestReceiptsAndWrittenFilesArePrivate(t *testing.T) {
	t.Parallel()
	b, out := openBooks(t, "", ""), t.TempDir()
	id := b.pay("first", "a", 201)
	b.do("receipt", id, "--out", filepath.Join(out, "receipt")).want(t, 0)
	for _, c := range [][2]string{{"1", ""}, {"2", ", mode: 0640"}, {"3", ""}} {
		writeFileInDir(t, b.dir, "operations/note.yaml", "name: note\nversion: "+c[0]+"\ninput: {type: object, additionalProperties: false}\nresource: note\ncost: {}\n"+
			"adapter: {kind: file, root: "+out+", path: note"+c[0]+c[1]+"}\n")
		b.do("policy", "apply").want(t, 0)
		b.do("submit", "-t", "shop", "-o", "note", "--run-id", "r", "--step", c[0], "--wait", "terminal", "{}").want(t, 0)
	}
	for name, want := range map[string]os.FileMode{"receipt": 0o600, "note1": 0o600, "note2": 0o640, "note3": 0o640} {
		if info, err := os.Stat(filepath.Join(out, name)); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v, %v, want the mode %o", name, info, err, want)
		}
	}
}
