package e2e

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func TestFailingRunIsSetAsideAsPrinted(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const campaign, orders = 20, 3 // more than the probes of any run that does not time out
	service := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "campaign") {
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
	b := &books{t: t, dir: newLedgerDir(t)}
	writeFileInDir(t, b.dir, "operations/pay.yaml", strings.Replace(patientContract, "http://ADDRESS", service.URL, 1)+"hold_after: 2\nconcurrency: 1\n")
	serve(t, b.dir)
	b.do("task", "open", "shop", "-b", "USD=23", "--holder", "producer").want(t, 0) // a move must need no further budget
	submit := func(run string, n int) {
		for i := range n {
			b.do("submit", "-t", "shop", "-o", "pay", "--run-id", run, "--step", fmt.Sprint(i), fmt.Sprintf(`{"invoice":"%s-%d"}`, run, i)).want(t, 0)
		}
	}
	count := func(run string) map[wire.State]int64 {
		return decodeJSON[wire.Run](t, b.do("run", "get", run, "--json", "--as", "operator").want(t, 0)).Effects
	}
	submit("campaign", campaign)
	submit("orders", orders)
	var hint string
	eventually(t, "attention offers to set the run aside", func() bool {
		hint = regexp.MustCompile(`effectd retry .*--to-task .*`).FindString(b.do("attention").out)
		return hint != ""
	})
	b.do("attention").wantStdout(t, `all in run "campaign" of task "shop"`)
	b.do("attention", "--held").want(t, 0).wantStdout(t, "pay v1", "version")
	if h := decodeJSON[wire.Hold](t, b.do("attention", "--held", "--json").want(t, 0)); h.Operation != "pay" || h.Effects <= orders {
		t.Errorf("hold = %+v, want that of pay, with the effects of both runs", h)
	}

	b.do("task", "open", "aside", "--parent", "shop", "-b", "USD=23", "--holder", "producer").want(t, 0)
	b.do("pause", "--task", "aside", "--reason", "its messages fail").want(t, 0)
	eventually(t, "the hold has lasted a minute", func() bool {
		return strings.Contains(b.do("attention", "--json").out, `"cause":"failing"`)
	})
	// The command skips an effect that a probe takes meanwhile, and then exits with 1.
	effectd(t, strings.Fields(strings.Replace(hint, "TASK", "aside", 1) + " --yes")[1:]...).wantStdout(t, "retried")
	eventually(t, "no probe is in flight", func() bool { return count("campaign")[wire.StateDispatched] == 0 })
	before := count("campaign")
	if before[wire.StateAdmitted] == 0 || before[wire.StateAdmitted]+before[wire.StateUnknown] != campaign {
		t.Fatalf("the campaign has the effects %v, want %d that wait or are unknown", before, campaign)
	}
	b.do("resume", "-o", "pay").want(t, 0)
	for i := range orders {
		b.do("get", "--run-id", "orders", "--step", fmt.Sprint(i), "--wait", "terminal").want(t, 0)
	}
	after := count("campaign")
	if after[wire.StateAdmitted] != before[wire.StateAdmitted] || after[wire.StateUnknown] != before[wire.StateUnknown] {
		t.Errorf("the campaign has the effects %v, want as many waiting and unknown ones as before: %v", after, before)
	}

	b.do("resume", "--task", "aside").want(t, 0).wantStdout(t, "resumed")
	eventually(t, "the campaign is sent again", func() bool { return count("campaign")[wire.StateUnknown] > before[wire.StateUnknown] })
}
