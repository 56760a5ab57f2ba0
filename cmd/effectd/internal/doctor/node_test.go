package doctor

import (
	"context"
	"crypto/x509"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/wire"
)

// Direct requests are a way around a stopped queue only while the ledger is trusted.
func TestIntakeHintDependsOnTrust(t *testing.T) {
	t.Parallel()
	off := wire.Intake{Reason: "why"}
	if d := checkIntake(&off, false, false); !strings.Contains(d.Do, "trusted again") || d.Verdict != "warning" {
		t.Errorf("diagnosis without trust = %+v, want a warning to wait for trust", d)
	}
	if d := checkIntake(&off, true, false); !strings.Contains(d.Do, "without --queue") {
		t.Errorf("diagnosis with trust = %+v, want the advice to submit directly", d)
	}
	if d := checkIntake(&off, true, true); d.Verdict != OK {
		t.Errorf("diagnosis on a standby = %+v, want no warning", d)
	}
}

// A blocked feed produces a warning that includes the reason. A feed that is merely lagging does
// not.
func TestBlockedFeedProducesWarning(t *testing.T) {
	t.Parallel()
	if d := checkFeed(&wire.Feed{Behind: 5, Reason: "why"}); d.Verdict != "warning" || !strings.Contains(d.Says, "5 events behind: why") {
		t.Errorf("%+v", d)
	}
	if d := checkFeed(&wire.Feed{Behind: 5}); d.Verdict != "ok" {
		t.Errorf("%+v", d)
	}
}

// Effects that failed to send may not be retried automatically, so the diagnosis tells the user where to
// find them.
func TestFailingSendsSuggestAttention(t *testing.T) {
	t.Parallel()
	d := diagnoseLedgerProblem("charge: why; "+words.WhileFailing, words.WhileFailing)
	if d.Verdict != Fault || d.Says != "charge: why" || !strings.Contains(d.Do, "effectd attention") || strings.Contains(d.Do, "automatically") {
		t.Errorf("%+v", d)
	}
}

// The diagnosis never presents another node's role as this node's.
func TestStatusDescribesOwnNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "ledger.json"), []byte(`{"v":1,"ledger_id":"L","node_id":"0a"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	h, err := home.Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	nodes := []wire.NodeStatus{{Node: "host-0a", Ready: true}, {Node: "host-0b", Ready: true}}
	other := wire.Status{Node: "host-0b", Nodes: nodes, Heads: wire.Heads{Reason: "this node is a standby"}}
	for ownReply, want := range map[int]string{3: "", maxStatusRequests + 1: "node host-0b reports: this node is a standby"} {
		asked := 0
		got := preferOwnStatus(t.Context(), h, other, func(context.Context) (wire.Status, error) {
			asked++
			if asked == ownReply {
				return wire.Status{Node: "host-0a", Nodes: nodes}, nil
			}
			return other, nil
		})
		if got.Heads.Reason != want {
			t.Errorf("reason = %q, want %q", got.Heads.Reason, want)
		}
	}
}

func TestNodeFromBeforeAnUpgrade(t *testing.T) {
	for isInBackground, want := range map[bool]string{true: "effectd stop --data /d", false: "restart the node"} {
		if got := checkProgram("effectd/0.5.0", isInBackground, "/d"); len(got) != 1 || !strings.Contains(got[0].Do, want) {
			t.Errorf("diagnoses = %+v, want one with %q", got, want)
		}
	}
	if got := checkProgram("effectd/10.0.0", true, "/d"); got != nil {
		t.Errorf("diagnoses for a newer node = %+v, want none", got)
	}
}

func TestDiagnosesComeFromFields(t *testing.T) {
	t.Parallel()
	f := findings{Troubles: []string{"a; b; c", "in tenant acme, a; b; c"}, Warnings: []string{"nodes x, y: d"}, Findings: []wire.Finding{
		{Tenant: "main", Message: "a; b; c", Advice: "c"},
		{Tenant: "acme", Message: "in tenant acme, a; b; c", Advice: "b; c"},
		{ID: "equipment", Node: "x", Message: "d"},
	}}
	for tenants, first := range map[int]string{1: "a; b", 2: "in tenant main, a; b"} {
		want := []Diagnosis{newFaultDiagnosis("ledger", first, "c"), newFaultDiagnosis("ledger", "in tenant acme, a", "b; c"),
			newFaultDiagnosis("ledger", "nodes x, y: d", "")}
		if got := f.diagnose(make([]tenant, tenants)); !slices.Equal(got, want) {
			t.Errorf("diagnoses = %+v, want %+v", got, want)
		}
	}
}

func TestExpiringCertificateIsReportedOnce(t *testing.T) {
	t.Parallel()
	const warning = "this node's certificate expires soon"
	now := time.Now()
	fromFile := judgeCertificate("the certificate", &x509.Certificate{NotAfter: now.Add(time.Hour)}, now, "renew it")
	var f findings
	f.Warnings, f.Findings = []string{warning}, []wire.Finding{{ID: "certificate_ends", Message: warning}}
	if got := dropRepeatedCertificateWarning(append(f.diagnose(nil), fromFile)); len(got) != 1 || got[0] != fromFile {
		t.Errorf("diagnoses = %+v, want only %+v", got, fromFile)
	}
	if got := dropRepeatedCertificateWarning(f.diagnose(nil)); len(got) != 1 {
		t.Errorf("diagnoses = %+v, want the node's warning", got)
	}
}

func TestPauseNamesAnOperatorWhoExists(t *testing.T) {
	t.Parallel()
	tenants := []tenant{{name: "eu", operator: "eu/olga"}, {name: "us"}}
	f := findings{Pauses: []wire.Pause{{Tenant: "eu"}, {Tenant: "us"}}}
	got := f.diagnose(tenants)
	for i, want := range []string{"effectd resume --as eu/olga", "effectd resume --as us/NAME"} {
		if !strings.HasSuffix(got[i].Do, want) {
			t.Errorf("next step = %q, want one that ends with %q", got[i].Do, want)
		}
	}
}
