package e2e

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

func TestFailingRunIsSetAsideAsPrinted(t *testing.T) {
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
	printed := func(text, command string) []string {
		return strings.Fields(regexp.MustCompile(`effectd (` + command + ` .*)`).FindStringSubmatch(text + "\neffectd " + command + " -h")[1])
	}
	submit("campaign", campaign)
	submit("orders", orders)
	var hint []string
	eventually(t, "attention offers to set the run aside", func() bool {
		hint = printed(b.do("attention").out, "pause")
		return len(hint) > 2
	})
	b.do("attention").wantStdout(t, `all in run "campaign" of task "shop"`)
	b.do("attention", "--held").want(t, 0).wantStdout(t, "pay v1", "version")
	if h := decodeJSON[wire.Hold](t, b.do("attention", "--held", "--json").want(t, 0)); h.Operation != "pay" || h.Effects <= orders {
		t.Errorf("hold = %+v, want that of pay, with the effects of both runs", h)
	}

	b.do("pause", "-o", "pay", "--reason", "no probe may take an effect during the move").want(t, 0)
	eventually(t, "no probe is in flight", func() bool { return count("campaign")[wire.StateDispatched] == 0 })
	before := count("campaign")
	moved := effectd(t, hint...).want(t, 0).wantStdout(t, fmt.Sprintf("%d steps", before[wire.StateAdmitted]))
	effectd(t, hint...).want(t, 0).wantStdout(t, "0 steps")
	b.do("resume", "-o", "pay").want(t, 0)
	for i := range orders {
		b.do("get", "--run-id", "orders", "--step", fmt.Sprint(i), "--wait", "terminal").want(t, 0)
	}
	after := count("campaign")
	if after[wire.StateAdmitted] != before[wire.StateAdmitted] || after[wire.StateUnknown] != before[wire.StateUnknown] {
		t.Errorf("the campaign has the effects %v, want as many waiting and unknown ones as before: %v", after, before)
	}
	b.do("pause", "--run-id", "orders", "--reason", "none waits").want(t, 1).wantStderr(t, "nothing was paused")

	effectd(t, printed(moved.err, "resume")...).want(t, 0).wantStdout(t, "resumed")
	eventually(t, "the campaign is sent again", func() bool { return count("campaign")[wire.StateUnknown] > before[wire.StateUnknown] })
}
