package natsserver

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// commonVerbs are the verbs that every role may use.
var commonVerbs = []wire.Verb{wire.OperationList, wire.LedgerStatus}

// verbsByRole maps each role to the verbs that it may call (specification section 6). The ledger
// still authorizes each individual request.
var verbsByRole = map[events.Role][]wire.Verb{
	events.RoleProducer: {
		wire.TaskOpen, wire.TaskAmend, wire.TaskCloseVerb, wire.TaskGet, wire.TaskList,
		wire.EffectPrepare, wire.EffectAdmit, wire.EffectSubmit, wire.EffectGet, wire.EffectList, wire.EffectHistory, wire.EffectWithdraw,
		wire.EffectResponse, wire.ProofInclusion,
		wire.RunCancel, wire.RunFinish, wire.RunGet,
	},
	events.RoleOperator: {
		wire.TaskOpen, wire.TaskAmend, wire.TaskCloseVerb, wire.TaskGet, wire.TaskList,
		wire.EffectGet, wire.EffectList, wire.EffectHistory, wire.RunGet, wire.PermitRevoke, wire.LedgerConfirm,
		wire.LedgerPause, wire.LedgerResume, wire.LedgerReport,
		wire.ArchiveRun, wire.ArchiveStatus,
		wire.EffectResponse, wire.EffectReconcile, wire.EffectSettle, wire.EffectAcknowledge, wire.EffectCorrect, wire.DenialsRead, wire.PayloadShred,
		wire.ProofInclusion, wire.ProofConsistency, wire.LedgerUsage, wire.LedgerUpgrade,
	},
	events.RoleApprover: {wire.PermitPending, wire.PermitApprove, wire.PermitDeny, wire.EffectGet, wire.EffectList, wire.EffectHistory, wire.ProofInclusion},
	events.RoleAuditor: {wire.EffectGet, wire.ArchiveStatus, wire.EffectList, wire.EffectHistory, wire.RunGet, wire.TaskGet, wire.TaskList, wire.DenialsRead,
		wire.ProofInclusion, wire.ProofConsistency, wire.LedgerUsage, wire.LedgerReport},
	events.RoleExecutor: {},
}

// Verbs returns the verbs that a role may call, or nil for an unknown role.
func Verbs(role events.Role) []wire.Verb {
	own, known := verbsByRole[role]
	if !known {
		return nil
	}
	return slices.Concat(own, commonVerbs)
}
