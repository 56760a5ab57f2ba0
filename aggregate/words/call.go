package words

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file has the words for effects that their producer performs.

// FreesKey describes what an operator's retry does for a call, which only its producer can perform.
const FreesKey = "free its key, so that the next call with that key performs the action"

// ConfirmEnded is [ConfirmCallEnded] for a process that makes only one call.
const ConfirmEnded = "settle a call as not done only after confirming that its process and all its children have ended"

// ConfirmCallEnded belongs to all advice to settle a call.
const ConfirmCallEnded = ConfirmEnded + orInWorker

const orInWorker = " or, in a worker that keeps running, the function and all work that it started"

// CallRemedyPurpose is [RemedyPurpose] for a call.
func CallRemedyPurpose(r wire.Remedy) string {
	switch r.Verb {
	case wire.EffectRetry:
		return FreesKey
	case wire.EffectSettle:
		return RemedyPurpose(r) + " (" + ConfirmCallEnded + ")"
	}
	return RemedyPurpose(r)
}

// HasEndedLate reports whether x is an unknown call whose end was reported after its deadline. The evidence
// from that deadline, by which it may still be running, is then outdated.
func HasEndedLate(x *wire.Effect) bool {
	return x.ByCaller && x.Unknown != nil && x.Unknown.Reason == events.ReasonTimeout && x.DescribeRunning() == ""
}
