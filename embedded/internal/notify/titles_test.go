package notify

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/monitor"
)

// checkNamePattern matches the name of a health check, in a problem or in a constant.
var checkNamePattern = regexp.MustCompile(`(?:Check: |(?:[cC]heck|CheckName|Problem) += )"([a-z_]+)"`)

// listChecks returns the health checks in the source of the node.
func listChecks(t *testing.T) []string {
	names, source := []string{"backup_mark", "archive_mark"}, os.DirFS("../..")
	err := fs.WalkDir(source, ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(source, path)
		for _, match := range checkNamePattern.FindAllSubmatch(text, -1) {
			names = append(names, string(match[1]))
		}
		return err
	})
	if err != nil || len(names) < 30 {
		t.Fatalf("found %d checks, want at least 30: %v", len(names), err)
	}
	return names
}

func TestEveryFindingOfANodeIsDescribed(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	// Every node sees these, so their notifications have the whole message.
	isShared := map[string]bool{"audit_consumer": true, "backlog": true, "blocked": true, "denials_lost": true, "evidence": true, "notify_consumer": true, "rules": true}
	w := rehearsal.New()
	sick := monitor.View{State: w.State, Now: w.At, LogSilent: time.Hour, Held: "s3cr3t", BackupLate: time.Hour, Backup: fs.ErrClosed,
		Certificate: time.Unix(1, 0), Limits: []monitor.Limit{{PerNode: true, Used: 1, Bound: 1}}}
	for _, check := range listChecks(t) {
		if !strings.Contains(string(manual), "`"+check+"`") {
			t.Errorf("the manual does not list the check %s", check)
		}
		if !isShared[check] {
			sick.Problems = append(sick.Problems, monitor.Problem{Check: check, Message: "s3cr3t"})
		}
	}
	ailing := monitor.View{State: w.State, Now: w.At, ClockTrusted: true, Leaderless: true, Certificate: w.At.Time().Add(time.Hour),
		Limits: []monitor.Limit{{PerNode: true, Used: 9, Bound: 10}}}
	s := New(Config{Receivers: []home.NotifyConfig{{On: "attention"}}, Link: func(string) string { return "" }}).subscribers[0]
	for _, f := range append(sick.LocalFindings(), ailing.LocalFindings()...) {
		notice, want := s.findingCondition(&sick, f).notice, findingTitles[f.Name()]
		if want == "" || notice.Title != want || !strings.HasPrefix(notice.Text, want) || strings.Contains(notice.Text, "s3cr3t") {
			t.Errorf("%s: title = %q, text = %q; want a description in both, and no error text", f.Name(), notice.Title, notice.Text)
		}
	}
}
