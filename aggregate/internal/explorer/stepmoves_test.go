package explorer

import (
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file has the moves for one step, whose producer knows only the IDs in its own replies. A move that
// creates an attempt beyond the bound is discarded afterward, because the same move may create none.

var stepMoves = []move{
	{"the producer submits 900", free, isUnasked, begin(true, false)},
	{"the producer submits 900 with its own expiry", rare, isUnasked, begin(true, true)},
	{"the producer submits 900 with a token that expires soon", change, isUnasked, beginWithShortToken},
	{"an operator pauses, and the producer queues 900", change, canBeginInPause, beginInPause},
	{"a policy denies everything, and the producer submits 900", free, canBeginDenied, beginDenied},
	{"the producer only prepares 900", rare, isUnasked, begin(false, false)},
	{"the producer corrects it to 600", free, canCorrect(1), correct(amounts[1])},
	{"the producer queues a correction to 600", free, canCorrect(1), queue(amounts[1])},
	{"the producer corrects it to 300", rare, canCorrect(2), correct(amounts[2])},
	{"the producer queues a correction to 300", rare, canCorrect(2), queue(amounts[2])},
	{"the producer goes back to 900", rare, canCorrect(2), correct(amounts[0])},
	{"the producer queues a return to 900", rare, canCorrect(2), queue(amounts[0])},
	{"the producer queues 600 again, with its first ID", free, canCorrectAReturn, queue(amounts[1])},
	{"the producer corrects it to 600 again, with its first ID", free, canCorrectAReturn, correct(amounts[1])},
	{"the producer corrects it to more than the budget", rare, canCorrect(1), correct(overBudget)},
	{"the producer queues a correction to more than the budget", rare, canCorrect(1), queue(overBudget)},
	{"the producer queues a correction to 600 behind a request that the pause holds", free, canQueueInPause, queueInPause},
	{"the producer corrects it to 300, and overtakes its queued correction to 600", rare, canCorrect(1), overtake},
	{"the producer retries", free, onStep(hasEnded), retryAsProducer},
	{"the leader decides the head of the queue", free, onStep(hasQueue), func(w *world, _ int) { w.decideOrder(w.headOfQueue()) }},
	{"the queue delivers the first request again", free, onStep(always), deliverAgain(0)},
	{"the queue delivers the first correction again", free, onStep(wasDelivered(1)), deliverAgain(1)},
	{"the queue delivers the second correction again", free, onStep(wasDelivered(2)), deliverAgain(2)},
	{"the first direct correction is decided again", free, onStep(awaitsResult(1)), func(w *world, _ int) { w.decideOrder(1) }},
	{"the second direct correction is decided again", free, onStep(awaitsResult(2)), func(w *world, _ int) { w.decideOrder(2) }},

	{"approve", free, is(wire.StatePrepared), approve},
	{"claim", free, is(wire.StateAdmitted), claimStep},
	{"the bank pays", free, is(wire.StateDispatched), answer(paid)},
	{"the bank declines", free, is(wire.StateDispatched), answer(declined)},
	{"the bank throttles", free, is(wire.StateDispatched), throttleStep},
	{"the request is lost", rare, is(wire.StateDispatched), timeOut},
	{"the bank pays, and the response is lost", rare, is(wire.StateDispatched), loseAnswer(paid)},
	{"a query gets the truth", free, is(wire.StateUnknown), queryStep},
	{"an operator settles truthfully", free, is(wire.StateUnknown), settleTruthfully},
	{"resubmit", free, is(wire.StateUnknown), resubmitStep},
	{"the payment is returned, and its key is released", rare, isReturnable, returnStep},

	{"an operator retries", free, onStep(isUnattended), retryFromFreshList(false)},
	{"an operator retries with `replace`", free, onStep(isUnattended), retryFromFreshList(true)},
	{"an operator's retry waits for a yes", rare, onStep(canList), openList},
	{"the operator confirms that retry", free, onStep(func(w *world) bool { return w.list.isOpen }), confirmList},
	{"an operator pays by hand, and dismisses the step", free, onStep(canPayByHand), payAndDismiss},
	{"an operator pays by hand, and revokes the step", free, onStep(canPayByHand), revokeStep},
	{"an operator revokes the step too late", rare, onStep((*world).isOutcomeOpen), revokeStep},

	{"an operator pauses", change, onStep(func(w *world) bool { return !w.isPaused }), pause},
	{"an operator resumes", free, onStep(func(w *world) bool { return w.isPaused }), resume},
	{"a policy denies everything", change, onStep(hasRightPolicy), changePolicy(rehearsal.DenyAll)},
	{"a policy requires approvals", change, onStep(hasRightPolicy), changePolicy(rehearsal.ApproveAll)},
	{"the policy changes back", free, onStep(func(w *world) bool { return w.policy != "" }), restorePolicy},
	{"version 2 is registered", change, onStep(func(w *world) bool { return !w.hasNewVersion }), addVersion},
	{"the token is removed", change, onStep(func(w *world) bool { return !w.hasLostToken }), removeToken},
	{"the token expires", free, onStep(canOutwaitToken), outwaitToken},
	{"the request's lifetime passes", change, onStep(canOutwaitRequest), outwaitRequest},
	{"the task expires", change, onStep(canEndTask), outwaitTask},
	{"the task is closed", change, onStep(canEndTask), closeTask},
	{"an operator opens a second task", free, onStep(lacksTask), openSecondTask},
	{"ended attempts are collected", free, onStep(func(w *world) bool { return w.hasTaskEnded }), collectStep},
	{"a restore leaves a gap", change, onStep(canRestore), restore},
	{"a restore leaves a gap, in which the bank has paid", change, onStep(canLosePayment), losePayment},
	{"the owner allows the operation", free, onStep(isBlockedByGap), allow},
}

const (
	stepPolicy = rehearsal.DenyAll + `permit(principal in Role::"producer", action == Action::"commit", resource);`
	tokenText  = "the producer's token"
)

var (
	tokenID        = events.TokenID(events.DigestBytes([]byte(tokenText)))
	wholeOperation = wire.PauseScope{Operation: "pay"}
)

func setUpStep(w *world) {
	w.version2 = w.contract("2", "old", w.unique)
	w.must(aggregate.ChangePolicy{Text: stepPolicy})
	user, _ := w.State.User(rehearsal.Producer.Actor())
	w.must(aggregate.AddToken{UserID: user.Identity(),
		Token: events.Token{ID: tokenID, User: rehearsal.Producer.Actor(), SHA256: events.DigestBytes([]byte(tokenText))}})
}

// onStep makes a move that concerns the whole step happen once, at its latest attempt.
func onStep(when func(*world) bool) func(*world, int) bool {
	return func(w *world, i int) bool { return isNewest(w, i) && when(w) }
}

func isUnasked(w *world, i int) bool { return w.asked == 0 && i == 0 }

func canCorrect(n int) func(*world, int) bool {
	return func(w *world, i int) bool { return w.asked == n && w.isKnown[i] }
}

func canCorrectAReturn(w *world, i int) bool {
	return i == 0 && w.asked == 3 && w.orders[2].isQueued && w.orders[2].amount == amounts[0]
}

// wasDelivered excludes a correction that was denied in log format 6, once a later one counts. If it were still in
// the queue, the leader would have read it again before that one.
func wasDelivered(n int) func(*world) bool {
	return func(w *world) bool {
		hasLeft := w.format == 6 && !w.orders[n].counts && slices.ContainsFunc(w.orders[n+1:], func(o order) bool { return o.counts })
		return w.orders[n].isQueued && w.orders[n].progress == decided && !hasLeft
	}
}

func awaitsResult(n int) func(*world) bool {
	return func(w *world) bool { return !w.orders[n].isQueued && w.orders[n].progress == waiting && !w.isSending() }
}

func always(*world) bool              { return true }
func hasEnded(w *world) bool          { return is(wire.StateSettled, wire.StateRefused)(w, w.latest()) }
func hasQueue(w *world) bool          { return w.headOfQueue() >= 0 }
func isUnattended(w *world) bool      { return !w.isDismissed && !w.isPaidByHand && !w.isSending() }
func canList(w *world) bool           { return isUnattended(w) && w.isPromised() && !w.list.isOpen }
func hasRightPolicy(w *world) bool    { return w.policy == "" }
func canOutwaitRequest(w *world) bool { return !w.hasWaited && !w.isSending() }
func canEndTask(w *world) bool        { return !w.hasTaskEnded && !w.isSending() }
func lacksTask(w *world) bool         { return w.hasTaskEnded && !w.hasLongTask }
func canRestore(w *world) bool        { return !w.hasGap }
func isBlockedByGap(w *world) bool    { return w.hasGap && !w.isAllowedAfterTheGap }

func canPayByHand(w *world) bool {
	return !w.isRevoked && !w.isPaidByHand && !w.isOutcomeOpen() && w.paidAmount() == 0
}

func canLosePayment(w *world) bool {
	return canRestore(w) && is(wire.StateAdmitted)(w, w.latest())
}

func canQueueInPause(w *world, i int) bool { return canCorrect(1)(w, i) && w.isPaused }

func (o *office) headOfQueue() int {
	return slices.IndexFunc(o.orders[:], func(r order) bool { return r.isQueued && r.progress != decided })
}

// stepRequest returns the producer's request for an amount, under the newest task.
func (w *world) stepRequest(amount int64) aggregate.Prepare {
	r := submission(0, amount).Request
	if w.hasLongTask {
		r.TaskID = "long"
	}
	if w.hasOwnExpiry && amount == amounts[0] {
		r.ExpiresInMS = (5 * time.Minute).Milliseconds()
	}
	c := rehearsal.PrepareAs(rehearsal.Producer, r)
	c.Admit = true
	return c
}

// apply decides a command, and gives the attempt that it creates, if any, the amount that the bank would see.
func (w *world) apply(c aggregate.Command) (d aggregate.Decision, isCreated bool) {
	n := w.used.attempts
	d = w.submit(c, 0, 0)
	if w.used.attempts == n {
		return d, false
	}
	w.attempts[n].amount, w.isDismissed = w.effect(n).Prepared.Binding.MaxCost["usd_cents"], false
	return d, true
}

func begin(isSubmitted, hasOwnExpiry bool) func(*world, int) {
	return func(w *world, _ int) {
		w.isOnlyPrepared, w.usesToken, w.hasOwnExpiry = !isSubmitted, isSubmitted, hasOwnExpiry
		c := w.stepRequest(amounts[0])
		c.Admit = isSubmitted
		if isSubmitted {
			c.TokenID = tokenID
		}
		w.requestFirst(c)
	}
}

func beginWithShortToken(w *world, _ int) {
	add := w.AddToken(rehearsal.Producer, "a token that expires soon")
	add.Token.ExpiresAt, w.hasShortToken = w.At.Add(2*time.Minute), true
	w.must(add)
	c := w.stepRequest(amounts[0])
	c.TokenID = add.Token.ID
	w.requestFirst(c)
}

func canOutwaitToken(w *world) bool { return w.hasShortToken && !w.hasTokenExpired && !w.isSending() }

func outwaitToken(w *world, _ int) {
	w.hasTokenExpired = true
	w.wait(3 * time.Minute)
}

func (w *world) takesQueueInPause() bool { return w.keepsTrying && w.State.Format() >= 8 }

func canBeginInPause(w *world, i int) bool { return isUnasked(w, i) && w.takesQueueInPause() }

func beginInPause(w *world, i int) {
	pause(w, i)
	c := w.stepRequest(amounts[0])
	c.Queued = w.At
	w.requestFirst(c)
}

func canBeginDenied(w *world, i int) bool { return isUnasked(w, i) && w.unique != "" }

func beginDenied(w *world, i int) {
	changePolicy(rehearsal.DenyAll)(w, i)
	w.beganDenied = true
	w.requestFirst(w.stepRequest(amounts[0]))
}

func (w *world) requestFirst(c aggregate.Prepare) {
	if _, isCreated := w.apply(c); !isCreated {
		w.fail("the first request has created no effect")
	}
	w.orders[0], w.askedAt[0] = order{amount: amounts[0], progress: decided, counts: true}, w.At
	w.asked, w.isKnown[0] = 1, true
}

// ask adds a correction that the ledger has not read yet, and returns its number.
func (w *world) ask(o order) int {
	n := w.asked
	w.Tick(time.Millisecond)
	w.orders[n], w.askedAt[n], w.asked = o, w.At, n+1
	return n
}

func correct(amount int64) func(*world, int) {
	return func(w *world, i int) { w.decideOrder(w.ask(order{amount: amount, replaces: i})) }
}

// queue includes the leader's reading, before which a correction changes nothing.
func queue(amount int64) func(*world, int) {
	return func(w *world, i int) {
		n := w.ask(order{amount: amount, replaces: i, isQueued: true})
		if w.headOfQueue() == n {
			w.decideOrder(n)
		} else {
			w.readAhead(n)
		}
	}
}

func queueInPause(w *world, i int) {
	w.readAhead(w.ask(order{amount: amounts[1], replaces: i, isQueued: true}))
}

func overtake(w *world, i int) {
	w.ask(order{amount: amounts[1], replaces: i, isQueued: true})
	correct(amounts[2])(w, i)
}

// correction returns the command for order n.
func (w *world) correction(n int) aggregate.Prepare {
	o := w.orders[n]
	c := w.stepRequest(o.amount)
	c.Replaces = w.ids[o.replaces]
	if o.isQueued {
		c.Queued = w.askedAt[n]
	} else if o.progress == waiting {
		c.ReceivedAt = w.askedAt[n]
	}
	return c
}

// decideOrder decides correction n as the node does.
func (w *world) decideOrder(n int) {
	o, latest := &w.orders[n], w.latest()
	d, isCreated := w.apply(w.correction(n))
	isHeld := o.isQueued && d.Refusal != nil && d.Refusal.Code == wire.Paused
	switch {
	case isCreated:
		if o.replaces != latest {
			w.count("a correction that names an earlier attempt is applied")
		}
		o.progress, o.isApplied = decided, true
		w.noteReply()
		w.noteWanted(n)
	case d.AwaitsResult != "":
		w.count("a correction waits for a result")
		o.progress = waiting
		w.noteRead(n)
	case isHeld && w.takesQueueInPause():
		w.fail("the pause of an operation with keep_trying stops the queue")
	case isHeld:
		w.readAhead(n)
	case d.Refusal != nil:
		o.progress = decided
		w.noteRefusal(n, d.Refusal)
	default:
		o.progress = decided
		w.noteRead(n)
	}
}

// readAhead reads correction n, which stays in the queue.
func (w *world) readAhead(n int) {
	w.must(aggregate.Supersede{Prepare: w.correction(n)})
	w.orders[n].progress = waiting
	w.noteRead(n)
}

func deliverAgain(n int) func(*world, int) {
	return func(w *world, _ int) {
		w.count(w.history.move.name)
		if n > 0 {
			w.decideOrder(n)
			return
		}
		c := w.stepRequest(amounts[0])
		c.Queued = w.askedAt[0]
		if !w.isOnlyPrepared && len(w.Do(c).Events) > 0 {
			w.fail("a copy of the first request has changed the ledger")
		}
	}
}

// retryAsProducer repeats the latest attempt's request, as a worker does that has not heard of a correction.
func retryAsProducer(w *world, i int) {
	c := w.stepRequest(w.attempts[i].amount)
	c.Retry = true
	if _, isCreated := w.apply(c); isCreated {
		w.noteReply()
	}
}

func claimStep(w *world, i int) {
	w.At = max(w.At, w.State.NotBefore(w.effect(i)))
	if w.Do(w.Claim(w.ids[i])); w.effect(i).Claim != nil {
		w.judgeSend(i)
		w.noteSend(i)
	}
}

func throttleStep(w *world, i int) {
	if _, isCreated := w.apply(w.RateLimited(w.ids[i])); isCreated {
		w.isByLedger[w.latest()] = true
	}
}

func (w *world) truthOfKey(i int) events.Outcome { return w.truth(w.attempts[i].key) }

func queryStep(w *world, i int) {
	before, outcome := *w, w.transfers[w.attempts[i].key].outcome
	w.Tick(10 * time.Second) // the settling window
	if w.Do(w.Start(rehearsal.Operator, w.ids[i], events.MethodQuery)).Refusal != nil {
		return
	}
	c := w.End(w.ids[i], outcome, outcome == "")
	if outcome != "" {
		w.tell(i, &c.Result)
	}
	if w.must(c); is(wire.StateUnknown)(w, i) { // it has proved nothing
		*w = before
	}
}

func settleTruthfully(w *world, i int) { settle(w.truthOfKey(i))(w, i) }

func resubmitStep(w *world, i int) {
	before := *w
	if resubmit(w, i); w.State != before.State {
		before.judgeSend(i)
	}
}

func returnStep(w *world, i int) {
	returnPayment(w, i)
	w.isDismissed = false
}

func (w *world) retryStep(i int, replace bool, since events.Position) (d aggregate.Decision, isCreated bool) {
	c := aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: w.ids[i], Replace: replace, UnchangedSince: since}
	if replace && w.hasLongTask {
		c.TaskID = "long"
	}
	d, isCreated = w.apply(c)
	if isCreated && replace && w.hasNewVersion && w.effect(w.latest()).Prepared.Binding.OperationVersion != 2 {
		w.fail("a retry with `replace` keeps an outdated version")
	}
	return d, isCreated
}

func retryFromFreshList(replace bool) func(*world, int) {
	return func(w *world, i int) { w.retryStep(i, replace, events.Position{}) }
}

func openList(w *world, i int) {
	v := w.verdict(i, w.At)
	if plain := v.Remedy(wire.EffectRetry, false); plain != nil || v.Remedy(wire.EffectRetry, true) != nil {
		w.list, w.listedAt = staleList{isOpen: true, replace: plain == nil, attempt: i}, w.State.Head().Last
	}
}

func confirmList(w *world, _ int) {
	list := w.list
	w.list = staleList{}
	d, isCreated := w.retryStep(list.attempt, list.replace, w.listedAt)
	if isCreated {
		w.isUnwanted[w.latest()] = list.isPaidSince
	}
	if d.Refusal != nil && list.isPaidSince {
		w.count("a retry from a stale list is refused")
	}
}

func payAndDismiss(w *world, i int) {
	if w.Do(aggregate.Dismiss{Caller: rehearsal.Operator, EffectID: w.ids[i], Reason: "paid by hand"}).Refusal == nil {
		w.isPaidByHand, w.isDismissed, w.list.isPaidSince = true, true, w.list.isOpen
	}
}

// revocation names the first attempt, as the producer's records do.
func (w *world) revocation() aggregate.Revoke {
	first := w.stepRequest(0).Request
	return aggregate.Revoke{Caller: rehearsal.Operator, EffectID: w.ids[0], RunID: *first.RunID, CausalID: *first.CausalID}
}

// revokeStep counts in an older log format only if the ledger has recorded it.
func revokeStep(w *world, _ int) {
	if d := w.Do(w.revocation()); len(d.Events) > 0 || w.isPromised() {
		w.isRevoked = true
	}
}

func pause(w *world, _ int) {
	w.isPaused = true
	w.must(aggregate.Pause{Caller: rehearsal.Operator, Scope: wholeOperation, Reason: "amounts are wrong"})
}

func resume(w *world, _ int) {
	w.isPaused = false
	w.must(aggregate.Resume{Caller: rehearsal.Operator, Scope: wholeOperation})
}

func changePolicy(text string) func(*world, int) {
	return func(w *world, _ int) {
		w.policy = text
		w.must(aggregate.ChangePolicy{Text: text})
		w.must(aggregate.Sweep{Limit: maxAttempts, Recheck: true})
	}
}

func restorePolicy(w *world, i int) {
	changePolicy(stepPolicy)(w, i)
	w.policy = ""
}

func addVersion(w *world, _ int) {
	w.hasNewVersion = true
	w.must(aggregate.RegisterOperation{Contract: w.version2})
}

func removeToken(w *world, _ int) {
	w.hasLostToken, w.lostTokenInFormat6 = true, !w.isPromised()
	w.must(aggregate.RemoveToken{User: rehearsal.Producer.Actor(), ID: tokenID})
	w.must(aggregate.Sweep{Limit: maxAttempts, Recheck: true})
}

func outwaitRequest(w *world, _ int) {
	w.hasWaited = true
	w.wait(11 * time.Minute)
}

func outwaitTask(w *world, _ int) {
	w.hasWaited, w.hasTaskEnded = true, true
	w.wait(25 * time.Hour)
}

func closeTask(w *world, _ int) {
	w.hasTaskEnded, w.isTaskClosed = true, true
	w.must(aggregate.CloseTask{Caller: rehearsal.Operator, TaskID: w.stepRequest(0).Request.TaskID})
	w.must(aggregate.Sweep{Limit: maxAttempts, Recheck: true})
}

func openSecondTask(w *world, _ int) {
	w.hasLongTask = true
	w.openLongTask()
}

func collectStep(w *world, _ int) { w.must(aggregate.Collect{Limit: maxAttempts}) }

func (w *world) upgrade() {
	wasCutOff := w.hasGap && !w.isOutcomeOpen()
	w.wasDeadEnd = w.unique == "" && (w.hasReturn() || w.isEndedByPolicy() || wasCutOff)
	w.must(aggregate.OpenLedger{LedgerID: rehearsal.LedgerID, Writer: w.Life, Node: rehearsal.Node, Program: "explorer",
		Fingerprint: rehearsal.Fingerprint, Upgrade: true})
}

// restore continues from a backup of the present state. The callers of waiting direct corrections are gone.
func restore(w *world, _ int) {
	w.hasGap = true
	for n, o := range w.orders {
		if !o.isQueued && o.progress == waiting {
			w.orders[n].progress = decided
		}
	}
	w.must(aggregate.ConfirmPlace{HistoryMissing: true, Since: w.State.Head().Time, Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "restored"}})
	w.must(aggregate.LoseTrack{Limit: maxAttempts})
}

func losePayment(w *world, i int) {
	w.noteSend(i)
	w.process(i, paid, false)
	restore(w, i)
}

func allow(w *world, _ int) {
	w.isAllowedAfterTheGap = true
	w.must(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "restored", Allowed: []events.OperationName{"pay"}}})
}
