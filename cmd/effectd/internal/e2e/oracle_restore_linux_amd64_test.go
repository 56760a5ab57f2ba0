package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

const spareIsUsed = "Continuing from the spare at entry "

// A restoreTarget is the kind of server that gets the log, and the command that restores it.
type restoreTarget struct{ isExternal, isBootstrap bool }

var restoreTargets = []restoreTarget{{}, {isExternal: true, isBootstrap: true}, {isBootstrap: true}, {isExternal: true}}

// A restoreMethod is one way to restore the backup.
type restoreMethod struct {
	name     string
	spare    string // a directory to copy, if any
	isKilled bool   // repeatedly, unless the node bootstraps
}

func (m restoreMethod) usesSpare() bool { return m.spare != "" && m.spare != divergedSpare }

// compareRestores restores the backup in every way, as drills. The soak tier uses every target, and
// the system tier one.
func (o *restoreOracle) compareRestores(stage string) {
	methods := []restoreMethod{
		{name: "a finished spare", spare: hourlySpare},
		{name: "a stale spare", spare: staleSpare, isKilled: true},
	}
	if o.hasForked {
		methods = append(methods, restoreMethod{name: "a diverged spare", spare: divergedSpare})
	}
	end := countEntries(o.exportBackup())
	for range tiertest.Pick(0, 1, len(restoreTargets)) {
		target := restoreTargets[o.targets%len(restoreTargets)]
		o.targets++
		o.Logf("%s, %+v", stage, target)
		want := o.drill(restoreMethod{name: "a plain restore"}, target, end)
		o.wantQueueRestored()
		for _, m := range methods {
			got := o.drill(m, target, end)
			if m.isKilled { // the last run reports only its own work
				got["recover"] = want["recover"]
			}
			for name := range want {
				if diff := cmp.Diff(want[name], got[name]); diff != "" {
					o.Errorf("with %s and %+v, %s differs from a plain restore in %q (-want +got):\n%s", stage, target, m.name, name, diff)
				}
			}
		}
	}
	o.wantSentOnce(o.steps)
}

// drill follows the manual's steps without taking the backup. All drills use the same path, so that
// their outputs are comparable. The backup has the entries up to `end`.
func (o *restoreOracle) drill(m restoreMethod, target restoreTarget, end uint64) ledgerFacts {
	defer func(data string) { o.data = data }(o.data)
	o.data = "drill"
	defer os.RemoveAll(o.path(o.data))
	if m.spare != "" {
		o.copySpare(m.spare, o.data)
	}
	var server []string
	if target.isExternal {
		nats, flags := o.startServer()
		defer nats.signalAndWait(o.T, syscall.SIGKILL)
		server = flags
	}
	o.facts, o.drillBegan = ledgerFacts{}, o.now()
	var messages string
	if target.isBootstrap {
		o.serve(time.Hour, append(server, "--bootstrap")...)
		messages = o.node.errs.String()
	} else {
		messages = o.recoverLog(m, server)
	}
	if isUsed := strings.Contains(messages, spareIsUsed); isUsed != m.usesSpare() {
		o.Errorf("%s: the spare is used = %v, want %v:\n%s", m.name, isUsed, !isUsed, messages)
	}
	checkRestoredRows := func() {}
	if !target.isBootstrap {
		checkRestoredRows = o.wantStoresBuilt(end)
	}
	o.readQueue()
	o.supplyUserKeys()
	o.record("review", o.must("ledger", "confirm-place", "--show", "--json").out)
	o.record("confirmations", o.confirm())
	if !exists(o.storePath(o.archive)) {
		o.must("ledger", "forget-mark", "archive")
	}
	if !target.isBootstrap {
		o.serve(time.Hour, server...)
	}
	o.readNode()
	o.must("verify", "--head", "latest") // the head is the root of the node's tree
	stopNode(o.T, o.node)
	o.readLog(end)
	checkRestoredRows()
	o.readStores(end)
	return o.facts
}

// recoverLog returns the command's messages.
func (o *restoreOracle) recoverLog(m restoreMethod, server []string) string {
	args := append([]string{"recover", "--from", o.backup, "--accept-loss", "--json"}, server...)
	if m.isKilled {
		return o.killUntilDone(args...).want(o.T, 0).err
	}
	r := o.must(args...)
	seq, hasSpare := decodeMap(o.T, r)["spare_seq"]
	if hasSpare != m.usesSpare() {
		o.Errorf("%s: spare_seq = %v, want it only if the spare continues", m.name, seq)
	}
	if hasSpare {
		r.wantStderr(o.T, fmt.Sprint(spareIsUsed, seq))
	}
	o.record("recover", r.out)
	return r.err
}

// startServer starts an empty NATS server on the site's clock, and returns the flags that name it.
func (o *restoreOracle) startServer() (*backgroundCmd, []string) {
	return o.startNATS(o.must("nats-config", "--from", o.backup, "--store", o.TempDir()).out)
}

func (o *restoreOracle) supplyUserKeys() {
	for _, user := range []string{"operator", "producer", "auditor"} {
		o.write(o.data+"/keys/"+user+".nk", readFile(o.T, o.path("user-keys/"+user+".nk")))
	}
}

// confirm confirms the gap, records the service's keys, and returns the outputs. The file for "pay"
// also has a business key, and idempotency keys that reveal business keys.
func (o *restoreOracle) confirm(flags ...string) string {
	sent := map[string]string{"/payments": o.preparedKeys + "invoice/paid-in-the-gap\n"}
	for _, send := range o.service.Sends() {
		sent[send.Path] += send.Key + "\n"
	}
	confirm := []string{"ledger", "confirm-place", "--json"}
	out := o.must(slices.Concat(confirm, flags, []string{"--rules", "files"})...).out
	for _, x := range [][2]string{{"mail", "/mails"}, {"refund", "/refunds"}, {"pay", "/payments"}} {
		out += o.must(append(confirm, "--allow", x[0], "--already-sent", o.write("sent.txt", sent[x[1]]))...).out
	}
	return out
}
