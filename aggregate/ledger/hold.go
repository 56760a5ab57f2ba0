package ledger

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/wire"
)

// holdPayload keeps the protected payload on a subject from expiring until `release` is called.
func (e *Endpoints) holdPayload(subject string) (release func()) {
	store, canExpire := e.payloads.(interface{ Hold(subject string) func() })
	if !canExpire {
		return func() {}
	}
	return store.Hold(subject)
}

// holdPayloadOf holds the payload that is about to be stored for a command. After `release`, the command
// no longer claims that it is stored, so it can safely be submitted again.
func (e *Endpoints) holdPayloadOf(cmd *aggregate.Prepare) (release func()) {
	releaseSubject := e.holdPayload(wire.PayloadSubject(cmd.Tenant, cmd.Sealing.PayloadSHA256))
	return func() {
		cmd.Sealing.Stored = false
		releaseSubject()
	}
}
