package main

import (
	"io"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An agent runs out of budget partway through paying a list of bills, and starts again from the
// beginning after its budget is increased. Each bill is still paid only once.
func TestAgentContinuesAfterTopUp(t *testing.T) {
	t.Parallel()
	dir, service := startAgentLedger(t)
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	accounts := []string{"anna", "bob", "carol", "dave", "erin", "fred"}
	first := connectAgent(t, dir)
	for i, account := range accounts {
		if r := first.pay(t, "pay-"+account, account, 500); i >= 4 {
			r.wantText(t, "budget_exceeded", "effectd task amend", "same step")
		}
	}
	do("submit", "-t", "bills", "-o", "charge", "--run-id", "mcp-producer-bills", "--causal-id", "pay-erin", `{"account":"erin","amount":500}`).
		want(t, 1).wantStderr(t, "effectd task amend bills --budget")
	do("task", "amend", "bills", "--budget", "usd_cents=3000").want(t, 0)

	restarted := connectAgent(t, dir)
	for i, account := range accounts {
		arguments := chargeToolArguments("pay-"+account, account, 500)
		arguments["retry"] = i%2 == 0
		if r := restarted.call(t, "charge", arguments); r.Outcome != events.OutcomeSucceeded || r.RetryNumber != 0 {
			t.Errorf("%s: result = %+v, want succeeded in the first attempt", account, r)
		}
		wantCharged(t, service, account, 1)
	}
	do("verify").want(t, 0)

	// Switching to another task changes the default run ID, so the same steps would be treated as
	// new effects. The MCP server must warn about this.
	do("task", "open", "more", "-b", "usd_cents=2000", "--holder", "producer").want(t, 0)
	stdin, requests := io.Pipe()
	responses, stdout := io.Pipe()
	server := invocation{}.startInBackground(t, stdin, stdout, "mcp", "--data", dir, "--task", "more")
	connectAgentOverTransport(t, &sdk.IOTransport{Reader: responses, Writer: requests})
	eventually(t, "the server warns about the new run", func() bool {
		log := server.errs.String()
		return strings.Contains(log, "starting a new run") && strings.Contains(log, "mcp-producer-bills")
	})
}

func TestTaskLimits(t *testing.T) {
	t.Parallel()
	dir, service := startAgentLedger(t)
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	amend := func(args ...string) cmdResult { return do(append([]string{"task", "amend", "bills"}, args...)...) }
	amend("--limit", "usd_cents=700/24h", "--approve-above", "usd_cents=300/24h", "--limit", "effects=9/month/resource", "--timezone", "Europe/Berlin").
		want(t, 0).wantStdout(t, "USD 7.00 in any 24h", "Europe/Berlin", "--resource NAME")

	a := connectAgent(t, dir)
	a.pay(t, "1", "anna", 300)
	waits := a.pay(t, "2", "anna", 300)
	if waits.State != wire.StatePrepared {
		t.Fatalf("%+v", waits)
	}
	do("approve", string(waits.EffectID), "--yes").want(t, 0)
	a.call(t, "effect_status", map[string]any{"step": "2"})
	amend("--remove-approve-above", "usd_cents/1d").want(t, 0)
	if over := a.pay(t, "3", "anna", 300); over.Code != wire.LimitExceeded || over.RetryAfterMS < 23*3600_000 {
		t.Errorf("%+v", over)
	}
	a.call(t, "budget", nil).wantText(t, "700 usd_cents per 24h; 600 used, 100 left; earlier usage starts to expire at 2")
	submit := []string{"submit", "-t", "bills", "-o", "charge", "--run-id", "mcp-producer-bills", "--causal-id", "3", "--wait", "terminal", `{"account":"anna","amount":300}`}
	do(submit...).want(t, 1).wantStderr(t, "limit_exceeded", "effectd task amend bills --limit usd_cents=N/24h")
	if e := decodeJSON[wire.ErrorReply](t, do(append(submit, "--json")...).want(t, 1)).Error; e.Limit.Max != 700 || e.Limit.Used != 600 || e.RetryAfterMS == 0 {
		t.Errorf("%+v", e)
	}

	amend("--limit", "usd_cents=900/24h", "--revision", "1").want(t, 1).wantStderr(t, "revision_mismatch")
	amend("--limit", "usd_cents=900/24h", "--expires", "9000h").want(t, 0)
	do(submit...).want(t, 0)
	wantCharged(t, service, "anna", 3)
	task := decodeJSON[wire.Task](t, do("task", "get", "bills", "--json", "--resource", waits.Resource).want(t, 0))
	if len(task.Limits) != 2 || task.Limits[0].Used != 900 || task.Limits[1].LimitUse == nil || task.Revision != 4 {
		t.Errorf("%+v", task)
	}
	do("task", "open", "bills", "-b", "usd_cents=2000", "--holder", "main/producer").want(t, 0)
	do("verify").want(t, 0)

	for _, limit := range []string{"5000/fortnight", "5.000/day", "5,000/day", "05000/day", "-1/day", "5000", "5000/", "5000/0.5s", "5000/91d", "5000/day/user"} {
		amend("--limit=usd_cents="+limit).want(t, 2).wantStderr(t, limit, "--limit usd_cents=5000/day")
	}
	for _, zone := range []string{"Mars/Olympus", "Local", "localtime", "../etc/passwd"} {
		amend("--timezone", zone).want(t, 1).wantStderr(t, "Europe/Berlin")
	}
	amend().want(t, 2)
	amend("--budget", "usd_cents=899").want(t, 1).wantStderr(t, "spent USD 9.00")
	amend("--budget", "usd_cents=9000", "--as", "producer").want(t, 1).wantStderr(t, "forbidden")
}
