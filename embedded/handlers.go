package embedded

import (
	"maps"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/correction"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/internal/api"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// newHandlers returns the handler of each verb, with the middleware that only some verbs have.
func (n *Node) newHandlers(commands *ledger.Endpoints, finder *attentionFinder) api.Handlers {
	reads := n.queries.Serve()
	reads[wire.EffectChanges] = n.api.MarkIncompleteIfUntrusted(reads[wire.EffectChanges])
	reads[wire.DenialsRead] = n.api.WithProjectionCatchUp(n.queue.ListDenials)
	reads[wire.LedgerAttention] = n.api.WithProjectionCatchUp(endpoint.Decoded(finder.serve))
	reads[wire.LedgerReport] = api.WithCurrencies(reads[wire.LedgerReport], n.dir.Config.DisplayUnits())
	reads[wire.LedgerUsage] = n.api.WithProjectionCatchUp(n.capacity.ServeUsage)
	proofs := map[wire.Verb]endpoint.Serve{
		wire.ProofInclusion:   n.checkpoints.NewInclusionProofHandler(n.queries),
		wire.ProofConsistency: n.checkpoints.ProveConsistency,
		wire.ArchiveRun:       n.archiver.ServeRun,
		wire.ArchiveStatus:    n.archiver.ServeStatus,
	}
	reader := sealed.Reader{Store: n.payloads, State: n.store.NewestState, Now: n.ledger.Instant}
	writes, serveResponse := commands.Serve(), reader.ServeResponse(reads[wire.EffectGet])
	writes[wire.LedgerResume] = n.sending.resumeHolds(writes[wire.LedgerResume])
	maps.Copy(writes, commands.ServeCalls(n.sending.effects))
	corrections := &correction.Guard{Gate: n.sending.gate, Queue: n.queue.Intake, State: n.store.NewestState,
		FindNewest: n.queue.FindNewest, IsOpenDenial: attention.IsOpenDenial}
	writes[wire.EffectRetry] = corrections.DeferToNewerRequest(writes[wire.EffectRetry])
	writes[wire.EffectReconcile] = corrections.DeferToCorrections(writes[wire.EffectReconcile])
	writes[wire.LedgerResume] = corrections.ReadCorrectionsFirst(writes[wire.LedgerResume])
	writes[wire.EffectSubmit] = corrections.ReadEarlierCorrections(writes[wire.EffectSubmit])
	reads[wire.EffectList] = n.api.WithOmissionsOfLog(reads[wire.EffectList])
	reads[wire.EffectGet] = api.Chain(reads[wire.EffectGet], n.queue.AddRequestToEffect, n.queue.AddRequestStatus)
	for _, handlers := range []map[wire.Verb]endpoint.Serve{reads, writes} {
		for verb, serve := range handlers {
			handlers[verb] = api.Chain(serve, n.sending.held.Annotate, n.listeners.AddApprovalURL, reader.OpenResults)
		}
	}
	reads[wire.LedgerStatus] = api.WithDeclaredUnits(n.standing().withFindings(reads[wire.LedgerStatus]), n.dir.Config.DisplayUnits())
	writes[wire.EffectBegin] = api.Chain(n.assistCaller(writes[wire.EffectBegin]), n.api.AddDelayHint)
	reads[wire.EffectResponse] = serveResponse
	reads[wire.PermitPending] = reader.OpenPending(reads[wire.PermitPending])
	reads[wire.LogRead] = n.api.LogReader()
	return api.Handlers{Reads: reads, Proofs: proofs, Commands: writes, Upgrade: n.incarnation.upgrade}
}
