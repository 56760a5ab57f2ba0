package e2e

import (
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func TestInvestigationRecipes(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	_, err := exec.LookPath("jq")
	skipUnless(t, err == nil, "jq")
	in, dir := openIncident(t), t.TempDir()
	recipes := extractCodeBlocks(readFile(t, repoDir+"/docs/guides/investigating.md"), "bash")
	run := func(n int) string { return mustOutput(t, in.recipeCommand(dir, nil, "bash", "-c", recipes[n])) }
	of := func(invoice string) transfer {
		return transfer{Tenant: "main", Customer: "c", Invoice: invoice, Amount: 5}
	}

	twice := in.pay("a", "twice", http.StatusCreated)
	in.pay("b", "declined", http.StatusPaymentRequired)
	began := in.pay("c", "throttled", http.StatusTooManyRequests)
	last := in.pay("d", "unsure", http.StatusBadGateway)
	in.must("resume", "--operation", "pay")
	ended := in.pay("e", "returned", http.StatusCreated)
	in.notify(ended, "returned", "returned", "recorded")
	in.must(withEvidence("return 1", "correct", ended, "--cost", "usd_cents=0", "--yes")...)
	for _, invoice := range []string{"declined", "throttled", "unsure", "returned"} {
		in.submit("pay", of(invoice), "terminal")
	}
	again := in.submit("payout", of("twice"), "terminal")
	in.submit("pay", transfer{Tenant: "eu", Customer: "c", Invoice: "declined", Amount: 5}, "terminal")

	log := in.must("export")
	sentAt := func(id string) string {
		return regexp.MustCompile(`"effect_id":"` + id + `"[^{}]*"time":("[^"]+"),"type":"dispatched"`).FindStringSubmatch(log)[1]
	}
	if got, want := run(0), fmt.Sprintf(`{"began":%s,"ended":%s,"last_failure":%s,"failures":2}`+"\n", sentAt(began), sentAt(ended), sentAt(last)); got != want {
		t.Errorf("outages = %s, want %s", got, want)
	}
	if got := run(2); strings.Count(got, "\n") != 2 || !containsInOrder(got, "twice", twice, "succeeded", again, "succeeded", "unsure", last, "unknown") {
		t.Errorf("double payments = %s, want the invoices twice and unsure", got)
	}

	address := fmt.Sprint("127.0.0.1:", porttest.Free(t))
	writeFileInDir(t, in.dir, "operations/wire.yaml", strings.NewReplacer("name: pay", "name: wire", "URL", "http://"+address).Replace(invoiceContract)+"on_unreachable: wait\n")
	in.must("policy", "apply")
	in.must("submit", "-t", "shop", "-o", "wire", "--run-id", "r", "--step", "f", "--wait", "admitted", `{"invoice":"f","amount":1}`)
	eventually(t, "the service is unreachable", func() bool { return strings.Contains(in.node.errs.String(), "unreachable") })
	service := &http.Server{Handler: in}
	defer service.Close()
	go service.Serve(mustGet(net.Listen("tcp", address))(t))
	in.awaitSuccess("f")
	stopNode(t, in.node)
	writeFileInDir(t, dir, "effectd.log", in.node.errs.String())
	if got := run(1); !containsInOrder(got, "is unreachable", "operation=wire", "has ended", "operation=wire") {
		t.Errorf("the node's log has %s, want the start and the end of the outage", got)
	}
}

func TestHistoryTellsHandoverFromCrash(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	first, second := t.TempDir(), t.TempDir()
	_, url := startNATS(t, effectd(t, "nats-config", "--store", t.TempDir(), "--data", first).want(t, 0).out)
	writeFileInDir(t, first, "effectd.yaml", singleReplicaConfig)
	writeFileInDir(t, second, "effectd.yaml", singleReplicaConfig)
	effectd(t, "init", "--nats", url, "--data", first).want(t, 0)
	on := []string{"--nats", url, "--nkey", filepath.Join(first, "keys", "ledger.nk")}
	leader := withRootKey(testRootKey).serve(t, first, on...)
	withRootKey(testRootKey).serve(t, second, append(on, "--bootstrap")...)
	eventually(t, "the standby is ready", func() bool {
		nodes := decodeJSON[wire.Status](t, effectd(t, "ledger", "status", "--json", "--data", first)).Nodes
		return len(nodes) == 2 && nodes[0].Ready && nodes[1].Ready
	})
	stopNode(t, leader)
	auditor := []string{"--nats", url, "--nkey", filepath.Join(first, "keys", "auditor.nk")}
	effectd(t, append([]string{"history", "--changes"}, auditor...)...).want(t, 0).wantStdout(t, "handed over cleanly").wantNoStdout(t, "crashed")
	effectd(t, append([]string{"verify"}, auditor...)...).want(t, 0)
}
