package e2e

import (
	"bytes"
	"cmp"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A trouble makes an item of `effectd attention`, and tells what its reader does. Every function may be nil.
type trouble struct {
	cause wire.AttentionCause
	name  string // of its operation, task and run; the default is the cause
	// reason is set if the work ends with a reason that has words of its own, but is reported under the cause.
	reason events.Reason
	rules  string // further lines of the operation's file
	edit   *strings.Replacer

	isDown, hasProducer, hasNoOperation bool

	// Each tenant runs stage. One of them then runs change, which affects both. A day later, each runs
	// recent, just before the item is read.
	stage, change, recent func(scene)
	// says is part of the item once the trouble is complete.
	says string

	// prepare does what the first choice asks for in words, and follow has the beginning of each first
	// choice's command. It is empty for a choice without one.
	prepare func(scene)
	follow  []string
	fill    []string // pairs of a placeholder and its value
	// waits is part of the item if it stays, and tells what it waits for.
	waits string
	// isShared is set if the remedy also helps the other tenant.
	isShared bool
	// breaksStore is set if a command's exit code can report the trouble, and its reply can be lost.
	breaksStore bool
}

const neverHeld = "keep_trying: true\nhold_after: 1000\n"

func answered(status int) func(scene) { return func(x scene) { x.send("a", status) } }

func twoUnknown(x scene) {
	x.send(x.name+"-a", http.StatusBadGateway)
	x.send(x.name+"-b", http.StatusBadGateway)
}

func admit(x scene) { x.request("a", http.StatusCreated).want(x.T, 0) }

func replaceRequest(x scene) { x.send("a", http.StatusCreated, "--replace") }

func (x scene) newVersion(rules string) {
	x.editRules("operations/"+x.name+".yaml", func(text string) string { return strings.Replace(text, "version: 1", "version: 2", 1) + rules })
}

func (x scene) apply() { x.owner("policy", "apply") }

// prepareOnly leaves an effect that has a permit, but is not admitted.
func prepareOnly(x scene) {
	x.as(x.producer(), x.requestArgs("prepare", "a", http.StatusCreated)...).want(x.T, 0)
}

func admitPrepared(x scene) { x.as(x.producer(), "admit", "--run-id", x.name, "--step", "a") }

// overBudget leaves submitted effects that are not admitted.
func overBudget(steps ...string) func(scene) {
	return func(x scene) {
		x.operate("task", "amend", x.name, "--budget", "USD=0.50", "--yes")
		for _, step := range steps {
			x.request(step, http.StatusCreated).want(x.T, 1)
		}
	}
}

// makeRoomAndRepeat lets the producer try again to admit the effect of [overBudget].
func makeRoomAndRepeat(x scene) {
	x.operate("task", "amend", x.name, "--budget", "USD=100", "--yes")
	x.request("a", http.StatusCreated)
}

const forbidTrouble = `forbid (principal, action == Action::"commit", resource == Operation::"policy_denied");`

var troubles = []trouble{
	{cause: "unknown", rules: troubleQuery, stage: twoUnknown, prepare: scene.repair, follow: []string{"reconcile"}},
	{cause: "unknown", name: "unqueryable", stage: twoUnknown, follow: []string{"match"}, fill: []string{"FILE", "statement.csv", "KIND", "step"},
		prepare: func(x scene) { x.write("statement.csv", "key,amount\nunqueryable-a,1.00\nunqueryable-b,1.00\n") }},
	{cause: "unfinished", rules: troubleQuery, stage: answered(http.StatusAccepted), prepare: scene.repair, follow: []string{"reconcile"}},
	{cause: "failed", stage: answered(http.StatusPaymentRequired), prepare: replaceRequest},
	{cause: "rejected", stage: answered(http.StatusUnprocessableEntity), prepare: replaceRequest},
	{cause: "rejected", name: "absent", rules: troubleQuery, stage: twoUnknown, recent: func(x scene) { x.operate("reconcile", "--all", "-o", x.name) },
		says: "the service had no record after the settling window", prepare: scene.repair, follow: []string{"retry"}},
	{cause: "charged", rules: uniqueInvoice, stage: answered(http.StatusConflict), follow: []string{"correct"}},
	{cause: "partial", stage: answered(http.StatusPartialContent), follow: []string{"dismiss"}},
	{cause: "contradicted", stage: func(x scene) { x.reportPaid(x.send("a", http.StatusUnprocessableEntity)) }, follow: []string{"correct"},
		fill: []string{"=N", "=1"}},
	{cause: "returned", rules: uniqueInvoice, stage: func(x scene) { x.correct(x.send("a", http.StatusCreated)) }, follow: []string{"correct"},
		fill: []string{"TEXT", "returned"}},
	{cause: "key_released", rules: uniqueInvoice, stage: func(x scene) { x.correct(x.send("a", http.StatusCreated), "--release-key") },
		follow: []string{"retry"}},
	{cause: "superseded", waits: "first confirm the right amount with its producer", stage: func(x scene) {
		x.send("a", http.StatusCreated)
		x.request("a", http.StatusAccepted, "--replace")
	}},
	{cause: "not_retried", stage: answered(http.StatusTooManyRequests), prepare: scene.repair, follow: []string{"retry"}},
	{cause: "key_reserved", rules: uniqueInvoice, says: "--release-key", follow: []string{"dismiss"}, stage: func(x scene) {
		x.operate("revoke", x.send("a", http.StatusPaymentRequired))
		x.as(x.producer(), "submit", "-t", x.name, "-o", x.name, "--run-id", x.name, "--step", "b", `{"invoice":"a","answer":201}`)
	}},
	{cause: "duplicate_effect", rules: uniqueInvoice, prepare: func(x scene) {
		x.as(x.producer(), "submit", "-t", x.name, "-o", x.name, "--wait", "terminal", `{"invoice":"a","answer":201}`)
	}, stage: func(x scene) {
		submit := func(step, payload string, more ...string) {
			x.as(x.producer(), append([]string{"submit", "-t", x.name, "-o", x.name, "--run-id", x.name, "--step", step, "--wait", "terminal", payload}, more...)...)
		}
		original := x.send("a", http.StatusBadGateway)
		submit("b", `{"invoice":"a","answer":201}`)
		x.operate(withEvidence("a statement", "settle", original, "--outcome", "no_effect", "--yes")...)
		submit("a", `{"invoice":"b","answer":201}`, "--replace")
	}},

	// Work that was not admitted.
	{cause: "budget_exceeded", stage: overBudget("a", "b"), hasProducer: true, follow: []string{"task amend", "retry"}},
	{cause: "limit_exceeded", follow: []string{"task amend", "retry"}, stage: func(x scene) {
		x.operate("task", "amend", x.name, "--limit", "USD=0.50/day", "--yes")
		x.request("a", http.StatusCreated).want(x.T, 1)
	}},
	{cause: "exposure_exceeded", follow: []string{"task amend", "retry"}, stage: func(x scene) {
		x.operate("task", "amend", x.name, "--exposure", "USD=0.50", "--yes")
		x.request("a", http.StatusCreated).want(x.T, 1)
	}},
	{cause: "run_finished", rules: uniqueInvoice, says: "withdraw it, and request it in a new run", prepare: func(x scene) {
		x.as(x.producer(), "withdraw", "--run-id", x.name, "--step", "a").want(x.T, 0)
		x.request("a", http.StatusCreated, "--run-id", "another", "--wait", "terminal").want(x.T, 0)
	}, stage: func(x scene) {
		prepareOnly(x)
		x.as(x.producer(), "run", "finish", x.name, "application_failed").want(x.T, 0)
		admitPrepared(x)
	}},
	{cause: "quota_exceeded", hasProducer: true, stage: overBudget("a", "b", "c", "d", "e"), follow: []string{"task amend", "retry"}},
	{cause: "not_admitted", stage: prepareOnly, prepare: admit},
	{cause: "effect_context_mismatch", prepare: replaceRequest, stage: func(x scene) {
		prepareOnly(x)
		x.as(x.producer(), "admit", "--run-id", x.name, "--step", "a", "--service", "another")
	}},

	// Work that ended unsent.
	{cause: "expired", edit: strings.NewReplacer("200h", "10h"), hasProducer: true, stage: overBudget("a"), follow: []string{"task amend", "retry"}},
	{cause: "policy_denied", hasProducer: true, stage: overBudget("a"), recent: makeRoomAndRepeat, follow: []string{"retry"},
		change: func(x scene) { x.editRules("policy.cedar", func(text string) string { return text + forbidTrouble }) },
		prepare: func(x scene) {
			x.editRules("policy.cedar", strings.NewReplacer(forbidTrouble, "").Replace)
			x.apply()
		}},
	{cause: "operation_retired", hasProducer: true, stage: overBudget("a"), recent: makeRoomAndRepeat, follow: []string{"retry"}, change: func(x scene) {
		x.newVersion("")
		x.write(agingRules+"/retired.yaml", "retired: [{operation: operation_retired, version: 1}]\n")
	}},
	{cause: "business_key_outdated", hasProducer: true, stage: overBudget("a"), change: func(x scene) { x.newVersion(uniqueInvoice) },
		recent: makeRoomAndRepeat, follow: []string{"retry"}},
	{cause: "credential_changed", hasProducer: true, stage: overBudget("a"), change: func(x scene) { x.writeSecret("second-secret") },
		recent: makeRoomAndRepeat, follow: []string{"retry"}},
	{cause: "unsendable", hasProducer: true, stage: overBudget("a"), change: scene.removeSecret, recent: makeRoomAndRepeat,
		prepare: func(x scene) { x.writeSecret("first-secret") }, follow: []string{"retry"}},
	{cause: "token_removed", rules: neverHeld, hasProducer: true, prepare: scene.repair, follow: []string{"retry"}, stage: func(x scene) {
		x.removeToken(x.withToken(func(flags ...string) {
			x.run(x.requestArgs("submit", "a", http.StatusTooManyRequests, flags...)...).want(x.T, 0)
		}))
	}},
	{cause: "condition_unmet", hasProducer: true, rules: `conditions: [{when: "!has(payload.paid) || references.paid.outcome == 'succeeded'"}]`,
		edit: strings.NewReplacer("answer: {type: integer}", "answer: {type: integer}, paid: {type: string, format: effect-ref}",
			"exposes: [", "exposes: [paid, "),
		stage: func(x scene) {
			paid := x.send("paid", http.StatusCreated)
			x.as(x.producer(), "prepare", "-t", x.name, "-o", x.name, "--run-id", x.name, "--step", "a",
				fmt.Sprintf(`{"invoice":"a","answer":201,"paid":%q}`, paid)).want(x.T, 0)
			x.correct(paid, "--release-key")
			admitPrepared(x)
		}, prepare: replaceRequest},

	// Work that waits.
	{cause: "unreachable", rules: neverHeld, isDown: true, stage: admit, follow: []string{"list"}, waits: "the service cannot be reached"},
	{cause: "credential", rules: neverHeld, isDown: true, stage: admit, change: scene.removeSecret,
		follow: []string{"list"}, waits: "check the secret KEY_CREDENTIAL"},
	{cause: "retrying", rules: neverHeld, stage: func(x scene) { x.request("a", http.StatusTooManyRequests) },
		follow: []string{"list"}, waits: "the earlier attempts did not perform the action"},
	{cause: "retry_after", rules: neverHeld + "per_resource: {}\n", stage: func(x scene) { x.request(x.tenant, http.StatusServiceUnavailable) },
		follow: []string{"attention"}, waits: "the service has asked for a delay"},
	{cause: "failing", rules: "hold_after: 1\nconcurrency: 1\n", stage: func(x scene) {
		for step := range 12 {
			x.request(fmt.Sprint(step), http.StatusBadGateway)
		}
	}, follow: []string{"attention"}, waits: "the others follow as soon as it works"},
	{cause: "paused", rules: "pause_after_unknown: 1\nconcurrency: 1\n", prepare: scene.repair, follow: []string{"resume"}, stage: func(x scene) {
		x.request("a", http.StatusGatewayTimeout).want(x.T, 0)
		x.request("b", http.StatusCreated).want(x.T, 0)
		x.release <- struct{}{}
		x.send("a", http.StatusGatewayTimeout)
	}},
	{cause: "expiring", rules: neverHeld, edit: strings.NewReplacer("200h", "25h55m"), isDown: true, follow: []string{"resume"}, stage: func(x scene) {
		admit(x)
		x.pause()
	}},

	// This starts the service that the earlier troubles need to be down.
	{cause: "not_retried", name: "not_sent", reason: events.ReasonNotSent, isDown: true, follow: []string{"retry"},
		prepare: func(x scene) { x.down.start(x.T) }, stage: func(x scene) {
			if got := x.get(x.send("a", http.StatusCreated)).Reason; got != x.reason {
				x.Fatalf("reason = %s, want %s", got, x.reason)
			}
		}},

	// Requests without an effect.
	{cause: "denied", stage: func(x scene) { x.request("a", http.StatusCreated, "--queue", "--task", "misspelled").want(x.T, 0) },
		prepare: func(x scene) { x.request("a", http.StatusCreated, "--queue").want(x.T, 0) }},
	{cause: "queued", hasProducer: true, follow: []string{"resume"}, stage: func(x scene) {
		x.operate("pause", "--operation", "refund", "--reason", "a test")
		x.request("a", http.StatusCreated, "--queue", "--operation", "refund").want(x.T, 0)
		x.request("b", http.StatusCreated, "--queue").want(x.T, 0)
	}},
	{cause: "unauthenticated", hasProducer: true, hasNoOperation: true, follow: []string{"user token"}, recent: func(x scene) {
		var flags []string
		x.removeToken(x.withToken(func(f ...string) { flags = f }))
		x.run(x.requestArgs("submit", "a", http.StatusCreated, flags...)...)
	}},
	{cause: "unknown_operation", hasNoOperation: true, isShared: true, follow: []string{"policy apply"},
		recent: func(x scene) { x.request("a", http.StatusCreated, "--operation", "late") },
		prepare: func(x scene) {
			x.write(agingRules+"/operations/late.yaml", strings.Replace(agingRefundContract, "refund", "late", 1))
		}},
	{cause: "forbidden", hasNoOperation: true, isShared: true, follow: []string{"policy apply"},
		stage: func(x scene) {
			x.owner("user", "add", "temp", "--role", "producer", "--tenant", x.tenant, "--expires", "10h")
		},
		recent: func(x scene) { x.as("temp", x.requestArgs("submit", "a", http.StatusCreated)...) },
		prepare: func(x scene) {
			editFile(x.T, x.path(x.data+"/users.yaml"), func(text string) string {
				return userExpiryPattern.ReplaceAllString(text, fmt.Sprintf("expires_at: %q", x.now().Add(100*oneDay).UTC().Format(time.RFC3339)))
			})
		}},
}

func (x scene) removeSecret() { x.check(os.Remove(x.path(agingRules + "/secrets/" + x.secret()))) }

func (x scene) breakStore() {
	x.check(unix.Prlimit(x.node.cmd.Process.Pid, unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: 4 << 10, Max: unix.RLIM_INFINITY}, nil))
	// The write that fails can lose its reply, so the test does not wait for one.
	write := x.command(x.Context(), "pause", "--task", "store_failed", "--reason", "a test", "--data", x.data)
	x.start(write)
	x.Cleanup(func() { _ = write.Wait() })
}

const fullRecords = ", effect_records: 1"

// faults affect all work, so they come last, and one at a time.
var faults = []trouble{
	{cause: "capacity_exhausted", hasNoOperation: true, follow: []string{"ledger usage"}, waits: "effect_records", change: func(x scene) {
		stopNode(x.T, x.node)
		x.limitSettings += fullRecords
		x.startNode()
	}},
	// The limit on records has turned collection on.
	{cause: "in_doubt", edit: strings.NewReplacer("200h", "10h", "240h", "10h"), follow: []string{"dismiss"}, stage: func(x scene) {
		x.operate("task", "open", "brief", "--budget", "USD=100", "--holder", x.producer(), "--expires", "10h")
		x.remember(x.get(x.send("a", http.StatusUnprocessableEntity, "--task", "brief")))
	}, recent: func(x scene) {
		collected := x.recall()
		eventually(x.T, "the effect is collected", func() bool { return x.get(string(collected.EffectID)).Collected })
		x.reportPaidKey(collected.IdempotencyKey)
		x.operate("acknowledge", string(collected.EffectID), "--reason", "a test")
	}},
	// The effects wait for a slot, and then for a node that cannot record a claim. The item takes a minute.
	{cause: "stalled", rules: "concurrency: 1\n", follow: []string{"ledger status"}, waits: "whether the node can send", breaksStore: true,
		change: func(x scene) {
			stopNode(x.T, x.node)
			x.limitSettings = strings.TrimSuffix(x.limitSettings, fullRecords)
			x.startNode()
			for _, x.tenant = range []string{"eu", "main"} {
				x.request("a", http.StatusGatewayTimeout).want(x.T, 0)
				x.request("b", http.StatusGatewayTimeout).want(x.T, 0)
			}
			x.breakStore()
		}},
	{cause: "store_failed", hasNoOperation: true, follow: []string{"ledger status"}, waits: "the store is failing", breaksStore: true,
		change: scene.breakStore},
	{cause: "history_missing", stage: answered(http.StatusPaymentRequired), prepare: scene.repair, follow: []string{"retry"}, change: func(x scene) {
		x.node.signalAndWait(x.T, syscall.SIGKILL)
		x.data, x.limitSettings = "restored", "log_bytes: 64MiB"
		x.owner("recover", "--from", x.backup, "--accept-loss")
		x.owner("user", "rotate", "operator")
		x.owner("user", "rotate", "olga", "--tenant", "eu")
		x.owner("user", "rotate", "producer", "--tenant", "eu")
		x.owner("ledger", "confirm-place", "--take-backup", "--rules", "files", "--allow", x.name)
		x.startNode()
	}},
	{cause: "already_sent", isShared: true, change: func(x scene) { x.listKeyOf("a") }, prepare: func(x scene) { x.repeatFromGap("a") }},
	{cause: "key_reported", isShared: true, edit: strings.NewReplacer(`"paid", outcome: succeeded, means: completed`, `"paid", outcome: failed, final: true`),
		change: func(x scene) { x.reportPaidKey(x.listKeyOf("a")) }, prepare: func(x scene) {
			x.operate(withEvidence("a statement", "settle", x.repeatFromGap("a"), "--outcome", "failed", "--yes")...)
		}},
}

// listCauses returns the causes that have words or a constant.
func listCauses(t *testing.T) (all []wire.AttentionCause) {
	// The test that writes this file fails if it lacks a cause that has words.
	for line := range bytes.Lines([]byte(readFile(t, repoDir+"/embedded/internal/attention/testdata/items.jsonl"))) {
		var item wire.AttentionItem
		if err := json.Unmarshal(line, &item); err != nil {
			t.Fatal(err)
		}
		all = append(all, item.Cause)
	}
	constant := regexp.MustCompile(`(?m)\b(?:AttentionCause|HeldBy) += "(\w+)"`)
	for _, file := range []string{"events/wire/attention.go", "events/wire/held.go", "embedded/internal/attention/faults.go"} {
		found := constant.FindAllStringSubmatch(readFile(t, repoDir+"/"+file), -1)
		if len(found) == 0 {
			t.Errorf("%s has no causes, want their constants", file)
		}
		for _, m := range found {
			all = append(all, wire.AttentionCause(m[1]))
		}
	}
	// Effects that wait for their pace are moving.
	return slices.DeleteFunc(all, func(c wire.AttentionCause) bool {
		return wire.HeldBy(c) == wire.HeldByRate || wire.HeldBy(c) == wire.HeldByConcurrency
	})
}

func TestEveryCauseOfAttentionHasATrouble(t *testing.T) {
	t.Parallel()
	for _, cause := range listCauses(t) {
		stages := func(c trouble) bool { return c.cause == cause || c.reason == events.Reason(cause) }
		if !slices.ContainsFunc(slices.Concat(troubles, faults), stages) {
			t.Errorf("no trouble has the cause %s, want one whose first choice is run", cause)
		}
	}
}

// Each first choice works as printed in the second tenant, and leaves the first one's item alone.
func TestFirstChoiceOfEveryCauseWorks(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	s := newTroubledSite(t)
	scenes := func(c trouble) (eu, main scene) {
		c.name = cmp.Or(c.name, string(c.cause))
		return scene{s, c, "eu"}, scene{s, c, "main"}
	}
	for _, c := range slices.Concat(troubles, faults) {
		eu, _ := scenes(c)
		eu.writeOperation()
	}
	s.startNode("--bootstrap=create")
	s.owner("user", "add", "olga", "--role", "operator", "--tenant", "eu")
	s.owner("user", "add", "producer", "--role", "producer", "--tenant", "eu")
	for _, c := range slices.Concat(troubles, faults) {
		eu, main := scenes(c)
		eu.open()
		main.open()
		runIn(c.stage, eu, main)
	}
	stopNode(t, s.node)
	for _, c := range troubles {
		eu, _ := scenes(c)
		runIn(c.change, eu)
	}
	s.pass(25 * time.Hour) // longer than a job may go without a result
	s.startNode()

	try := func(c trouble) {
		eu, main := scenes(c)
		t.Run(eu.name, func(t *testing.T) {
			defer func(parent *testing.T) { s.T = parent }(s.T)
			s.T = t
			runIn(c.recent, eu, main)
			followFirstChoice(eu, main)
		})
	}
	for _, c := range troubles {
		try(c)
	}
	for _, c := range faults {
		eu, _ := scenes(c)
		runIn(c.change, eu)
		try(c)
	}
}

func runIn(f func(scene), scenes ...scene) {
	for _, x := range scenes {
		if f != nil {
			f(x)
		}
	}
}

func followFirstChoice(x, bystander scene) {
	bystander.awaitItem()
	item := x.awaitItem()
	x.Log(item.text)
	runIn(x.prepare, x)
	if len(x.follow) == 0 && item.command != nil {
		x.Fatalf("the first choice runs %q, want one in words", item.command)
	}
	for i, want := range x.follow {
		if i > 0 {
			item = x.awaitItem()
		}
		if got := strings.Join(item.command, " "); !strings.HasPrefix(got, want+" ") {
			x.Fatalf("the first choice runs %q, want %s:\n%s", got, want, item.text)
		}
		x.runPrinted(item.command)
	}
	if x.waits == "" {
		x.await("the item goes away", func(i *printedItem) bool { return i == nil })
	} else if !strings.Contains(item.text, x.waits) {
		x.Errorf("the item lacks %q:\n%s", x.waits, item.text)
	}
	if x.waits == "" && !x.isShared {
		bystander.awaitItem()
	}
}
