package aggregate_test

import (
	"bytes"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// TestPauseAndQuorumInvariantsHold runs random commands that involve pauses and multiple approvers,
// interleaved with crashes, takeovers, restores and clock jumps. The state caches only one record.
// The test then checks that the log satisfies invariants A14 and A15 and passes the audit.
func TestPauseAndQuorumInvariantsHold(t *testing.T) {
	seen := map[string]int{}
	rapid.Check(t, func(t *rapid.T) {
		w := rehearsal.Walker{World: rehearsal.New().AddControls(), Controls: true, Pick: newUniformPicker(t)}
		w.Calm = w.Pick(4) > 0
		// A walk rarely completes a quorum, so each begins with one.
		wired := w.Do(rehearsal.Submit(rehearsal.Producer, "wire", `{"account":"a","amount":1}`, "quorum", "first")).EffectID
		w.Do(w.Approve(rehearsal.Ann, wired))
		w.Do(w.Approve(rehearsal.Ben, wired))
		oldest, stored, queued := len(w.Entries), map[aggregate.Key]string{}, queuedEffects{}
		storeRecords(w.State, recordKeys(w.State), stored)
		for range 300 {
			known := len(w.Entries)
			switch w.Pick(100) {
			case 0:
				// Check all entries, including those that the restore is about to discard.
				newControlsChecker(seen, queued).checkEntries(t, w.Entries)
				w.Restore(max(oldest, known-w.Pick(20)))
				oldest, stored = len(w.Entries), map[aggregate.Key]string{}
				storeRecords(w.State, recordKeys(w.State), stored)
				continue
			case 1, 2: // after a crash, only the stored records are left
				var err error
				if w.State, err = aggregate.Restore(newMemSnapshot(w.State, stored), 1); err != nil {
					t.Fatal(err)
				}
				w.Restart()
			case 3:
				w.Tick(time.Duration(w.Pick(600)) * time.Second)
			case 4, 5, 6, 7:
				w.State = w.State.Branch()
				w.State.Evict(newMemSnapshot(w.State, stored), 1)
			default:
				queued.add(w.Step())
			}
			if len(w.Entries) > known {
				storeRecords(w.State, w.Touched, stored)
			}
		}
		newControlsChecker(seen, queued).checkEntries(t, w.Entries)
		checkAuditAndDigest(t, w.World)
	})
	for _, name := range []string{"claim outside of a pause", "resume", "automatic pause", "claim with several approvers"} {
		if seen[name] == 0 {
			t.Errorf("no walk had any %s: %v", name, seen)
		}
	}
}

// queuedEffects has the effects that queued requests have created. The log does not record that.
type queuedEffects map[events.EffectID]bool

func (q queuedEffects) add(commands []aggregate.Command, decisions []aggregate.Decision) {
	for i, command := range commands {
		request, isRequest := command.(aggregate.Prepare)
		for _, ev := range decisions[i].Events {
			if _, isPrepared := ev.Data.(events.Prepared); isPrepared {
				q[ev.EffectID] = isRequest && request.Queued != 0
			}
		}
	}
}

// controlsChecker checks the invariants for pauses (A14) and quorums (A15) in a log. It
// shares no code with the ledger's rules or with the audit, so it recognizes the policies in
// [rehearsal.Quorums] by matching their text.
type controlsChecker struct {
	seen     map[string]int
	pauses   map[[4]string]bool // tenant, operation, task, principal
	unknowns map[events.Tenant]int
	parents  map[events.TaskID]events.TaskID
	users    []events.User
	finance  int
	prepared map[events.EffectID]events.Prepared
	sending  map[events.EffectID]bool
	signers  map[events.EffectID]map[string]bool // by user identity
	stopped  map[events.EffectID]bool            // by a correction that could not be applied
	previous *events.Event

	queued      queuedEffects
	keepsTrying map[events.Digest]bool // by contract
}

func newControlsChecker(seen map[string]int, queued queuedEffects) *controlsChecker {
	return &controlsChecker{seen: seen, pauses: map[[4]string]bool{}, unknowns: map[events.Tenant]int{}, parents: map[events.TaskID]events.TaskID{},
		prepared: map[events.EffectID]events.Prepared{}, sending: map[events.EffectID]bool{}, signers: map[events.EffectID]map[string]bool{},
		stopped: map[events.EffectID]bool{}, queued: queued, keepsTrying: map[events.Digest]bool{}}
}

var approvalsAnnotation = regexp.MustCompile(`@approvals\("(\d)"\)`)

func (c *controlsChecker) checkEntries(t rapid.TB, entries []events.Stored) {
	for i := range entries {
		for j := range entries[i].Events {
			c.checkEvent(t, &entries[i].Events[j])
			c.previous = &entries[i].Events[j]
		}
	}
}

func (c *controlsChecker) checkEvent(t rapid.TB, ev *events.Event) {
	scope := func(p events.Principal) [4]string {
		return [4]string{string(ev.Tenant), string(ev.Operation), string(ev.TaskID), string(p)}
	}
	switch d := ev.Data.(type) {
	case events.AccessChanged:
		c.users = d.Users
	case events.PolicyChanged:
		if m := approvalsAnnotation.FindStringSubmatch(d.Policy); m != nil {
			c.finance, _ = strconv.Atoi(m[1])
		}
	case events.OperationRegistered:
		c.keepsTrying[d.Digest] = strings.Contains(d.Contract, "keep_trying: true")
	case events.TaskOpened:
		c.parents[ev.TaskID] = d.Parent
	case events.Paused:
		c.pauses[scope(d.Principal)] = true
		c.seen["automatic pause"] += int(d.AfterUnknown)
	case events.Resumed:
		delete(c.pauses, scope(d.Principal))
		c.seen["resume"]++
		if ev.Operation == "charge" {
			c.unknowns[ev.Tenant] = 0
		}
	case events.Prepared:
		c.prepared[ev.EffectID], c.signers[ev.EffectID] = d, map[string]bool{}
		// A pause only holds the ledger's retry, and the attempt that takes the place of a waiting or superseded one.
		if r := d.Binding.Retry; r == nil || !c.makesRoomFor(r) {
			c.checkNotPaused(t, ev)
		}
	case events.Approved:
		c.recordSigner(ev)
	case events.Permitted:
		c.recordSigner(ev)
		c.checkQuorums(t, ev)
	case events.Admitted:
		c.checkQuorums(t, ev)
	case events.Dispatched:
		c.checkNotPaused(t, ev)
		c.checkQuorums(t, ev)
		c.sending[ev.EffectID] = true
		c.seen["claim outside of a pause"] += len(c.pauses)
		c.seen["claim with several approvers"] += max(0, len(c.signers[ev.EffectID])-1)
	case events.ReconcileStarted:
		if d.Method == events.MethodResubmitSameKey {
			c.checkNotPaused(t, ev)
		}
	case events.Unknown:
		counts := ev.Operation == "charge" && c.prepared[ev.EffectID].Binding.OperationVersion == 9
		if counts && c.sending[ev.EffectID] && d.Reason != events.ReasonHistoryMissing {
			c.unknowns[ev.Tenant]++
		}
		delete(c.sending, ev.EffectID)
		if c.unknowns[ev.Tenant] >= 2 { // Expect a pause even if the ledger has not recorded one.
			c.pauses[[4]string{string(ev.Tenant), "charge"}] = true
		}
	case events.Refused:
		c.stopped[ev.EffectID] = d.Reason == events.ReasonSuperseded
	case events.Settled:
		c.stopped[ev.EffectID] = d.Reason == events.ReasonSuperseded
		if c.sending[ev.EffectID] && ev.Operation == "charge" {
			c.unknowns[ev.Tenant] = 0
		}
	default:
	}
}

// makesRoomFor reports whether an attempt has ended in favor of the one with the given link.
func (c *controlsChecker) makesRoomFor(r *events.Retry) bool {
	var reason events.Reason
	switch d := c.previous.Data.(type) {
	case events.Refused:
		reason = d.Reason
	case events.Settled:
		reason = d.Reason
	default:
	}
	switch {
	case r.Replaces && c.stopped[r.Previous]:
		return true
	case c.previous.EffectID != r.Previous:
		return false
	case r.Replaces:
		return reason == events.ReasonWithdrawn
	case r.Reissues:
		return reason == events.ReasonReissued
	}
	return r.By == events.SystemActor
}

func (c *controlsChecker) recordSigner(ev *events.Event) {
	for _, u := range c.users {
		if events.ActorOf(u.Tenant, u.Principal) == ev.Actor {
			c.signers[ev.EffectID][u.Identity()] = true
		}
	}
}

func (c *controlsChecker) checkNotPaused(t rapid.TB, ev *events.Event) {
	tenant := string(ev.Tenant)
	scopes := [][4]string{{tenant}, {tenant, "", "", string(c.prepared[ev.EffectID].Context.Principal)}}
	if !c.passesNarrowPauses(ev) {
		scopes = append(scopes, [4]string{tenant, string(ev.Operation)})
		for task := ev.TaskID; task != ""; task = c.parents[task] {
			scopes = append(scopes, [4]string{tenant, "", string(task)})
		}
	}
	for _, s := range scopes {
		if c.pauses[s] {
			t.Fatalf("%s of %s follows the pause %q; its link is %+v", ev.Type, ev.EffectID, s, c.prepared[ev.EffectID].Binding.Retry)
		}
	}
}

// passesNarrowPauses reports whether ev prepares a queued keep_trying request, which the pause of a
// task or an operation only holds.
func (c *controlsChecker) passesNarrowPauses(ev *events.Event) bool {
	d, isPrepared := ev.Data.(events.Prepared)
	return isPrepared && c.queued[ev.EffectID] && c.keepsTrying[d.Binding.OperationDigest]
}

func (c *controlsChecker) checkQuorums(t rapid.TB, ev *events.Event) {
	if ev.Operation != "wire" {
		return
	}
	want := map[string]int{"finance": c.finance}
	if bytes.Contains(c.prepared[ev.EffectID].Payload, []byte(`"account":"b"`)) {
		want["legal"] = 1
	}
	for group, missing := range want {
		for _, u := range c.users {
			if c.signers[ev.EffectID][u.Identity()] && slices.Contains(u.Groups, group) {
				missing--
			}
		}
		if missing > 0 {
			t.Fatalf("%s of %s lacks %d approvers from %s", ev.Type, ev.EffectID, missing, group)
		}
	}
}
