package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// A revertedLedger is a ledger with versions of the operation refund, whose files a test takes back.
type revertedLedger struct {
	t    *testing.T
	dir  string
	stop func()
}

func newRevertedLedger(t *testing.T, files map[string]int) *revertedLedger {
	l := &revertedLedger{t: t, dir: newLedgerDir(t)}
	for name, version := range files {
		l.write(name, version)
	}
	l.start()
	return l
}

func (l *revertedLedger) start() {
	node := serve(l.t, l.dir)
	l.stop = func() { node.signalAndWait(l.t, syscall.SIGTERM) }
}

func (l *revertedLedger) write(name string, version int) string {
	return writeFileInDir(l.t, l.dir, "operations/"+name, refundFile(version, ""))
}

func (l *revertedLedger) remove(name string) {
	if err := os.Remove(filepath.Join(l.dir, "operations", name)); err != nil {
		l.t.Fatal(err)
	}
}

func (l *revertedLedger) do(args ...string) cmdResult {
	l.t.Helper()
	return effectd(l.t, append(args, "--data", l.dir)...)
}

func TestApplyLoadsTheRestAndFailsForARevertedFile(t *testing.T) {
	t.Parallel()
	l := newRevertedLedger(t, map[string]int{"refund.yaml": 2})
	file := l.write("refund.yaml", 1)
	editFile(t, filepath.Join(l.dir, "policy.cedar"), func(text string) string { return text + "\n// an edit\n" })
	l.do("policy", "check").want(t, 1).wantStderr(t, file)
	l.do("policy", "apply").want(t, 1).wantStdout(t, "policy revision 2").wantStderr(t, file, `set "version: 3"`, "operation retire")
	result := decodeJSON[struct {
		Revision  int64    `json:"revision"`
		Unapplied []string `json:"unapplied"`
	}](t, l.do("policy", "apply", "--json").want(t, 1))
	if result.Revision != 2 || len(result.Unapplied) != 1 || !strings.Contains(result.Unapplied[0], file) {
		t.Errorf("result = %+v, want revision 2 and the file", result)
	}
	l.do("policy", "apply", "--replace").want(t, 1).wantStderr(t, file)
	l.do("doctor").want(t, 1).wantStdout(t, file)
	l.do("user", "add", "erin", "--role", "producer").want(t, 0).wantStderr(t, file)

	l.stop()
	l.do("policy", "apply").want(t, 1).wantStderr(t, file)
	l.start()
	l.do("ledger", "status").want(t, 0).wantStdout(t, "stays in force")
}

func TestEveryRemedyForAnUnappliedFileWorks(t *testing.T) {
	t.Parallel()
	retire := func(l *revertedLedger, versions ...string) {
		for _, v := range versions {
			l.do("operation", "retire", "refund", v, "--yes").want(l.t, 0)
		}
	}
	fetch := func(l *revertedLedger) { l.do("policy", "fetch").want(l.t, 0) }
	for name, c := range map[string]struct {
		removed []string
		named   string
		remedy  func(*revertedLedger)
	}{
		"a higher version":        {[]string{"refund-2.yaml"}, "refund.yaml", func(l *revertedLedger) { l.write("refund.yaml", 3) }},
		"a retirement":            {[]string{"refund-2.yaml"}, "refund.yaml", func(l *revertedLedger) { retire(l, "2") }},
		"the newer file":          {[]string{"refund-2.yaml"}, "policy fetch", fetch},
		"no file, and fetch":      {[]string{"refund.yaml", "refund-2.yaml"}, "policy fetch", fetch},
		"no file, and retirement": {[]string{"refund.yaml", "refund-2.yaml"}, "operation retire", func(l *revertedLedger) { retire(l, "1", "2") }},
		"no file and no node": {[]string{"refund.yaml", "refund-2.yaml"}, "operation retire", func(l *revertedLedger) {
			l.stop()
			l.do("policy", "apply").want(l.t, 1)
			retire(l, "1", "2")
			l.start()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newRevertedLedger(t, map[string]int{"refund.yaml": 1, "refund-2.yaml": 2})
			l.do("policy", "apply").want(t, 0) // a directory may keep every version
			for _, file := range c.removed {
				l.remove(file)
			}
			l.do("policy", "apply").want(t, 1).wantStderr(t, c.named)
			c.remedy(l)
			l.do("policy", "apply").want(t, 0)
			if status := l.do("ledger", "status").want(t, 0).out; strings.Contains(status, "in force") {
				t.Errorf("status = %s, want no warning about the files", status)
			}
		})
	}
}

// The next start would refuse these files.
func TestApplyWithoutANodeRefusesAChangedVersion(t *testing.T) {
	t.Parallel()
	l := newRevertedLedger(t, map[string]int{"refund.yaml": 2})
	l.stop()
	file := writeFileInDir(t, l.dir, "operations/refund.yaml", refundFile(2, refundRules))
	l.do("policy", "apply").want(t, 1).wantStderr(t, file, "increase the version")
}
