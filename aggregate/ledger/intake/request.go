package intake

import (
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/internal/malformed"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A request is a message that has been read from the queue.
type request struct {
	ledger.QueuedRequest
	seq      uint64
	ackedSeq uint64 // the sequence number before any repair, by which a denial names the request
	body     []byte
	step     stepKey

	refusal     *wire.Error // why the request cannot be decoded, or the ledger's first refusal
	isMalformed bool        // the request cannot be decoded
	wasDenied   bool        // its denial was stored before it was read
	hasGivenWay bool        // invariant I17 has denied it at its first refusal
}

func newRequest(c aggregate.Caller, header nats.Header, body []byte, at events.Instant, seq uint64) *request {
	run, step := malformed.Step(body)
	r := &request{QueuedRequest: ledger.QueuedRequest{Since: at, Header: header}, seq: seq, ackedSeq: seq, body: body, step: newStepKey(c, run, step)}
	r.Request, r.refusal = wire.Decode[wire.SubmitRequest](body)
	r.isMalformed = r.refusal != nil
	return r
}

// task returns the task of the request, or "" if it cannot be decoded.
func (r *request) task() events.TaskID {
	if r.isMalformed {
		return ""
	}
	return r.Request.TaskID
}

// leadingRequests returns the requests at the start of a batch that the ledger has to decide.
func leadingRequests(batch []*request) (all []ledger.QueuedRequest) {
	for _, r := range batch {
		if r.wasDenied || r.isMalformed {
			break
		}
		all = append(all, r.QueuedRequest)
	}
	return all
}
