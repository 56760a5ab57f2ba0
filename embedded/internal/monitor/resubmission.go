package monitor

import (
	"github.com/effectd/effectd/embedded/internal/attention"
)

// resubmissionEnds returns, for each operation, the earliest time at which one of its unknown effects can no
// longer be resubmitted.
func (v *View) resubmissionEnds(r Reader) (all []end) {
	if !r.mayReadAttention() {
		return nil
	}
	for _, offer := range attention.FindResubmissions(v.State, v.Now, r.Caller(), v.ResubmissionCredential) {
		all = append(all, end{kind: "resubmission", name: string(offer.Operation), tenant: offer.Tenant, at: offer.Deadline,
			notice: offer.Deadline.Sub(offer.HalfTime), episode: offer.UnknownSince,
			describe: func() (string, *Finding) { return v.describeResubmission(r, offer) }})
	}
	return all
}

func (v *View) describeResubmission(r Reader, offer attention.Resubmission) (string, *Finding) {
	summary := "an unknown effect of operation " + string(offer.Operation) + " can be resubmitted only before " + formatTime(v.wallTime(offer.Deadline))
	cause := ", because its task, its producer or an approver then expires"
	if offer.IsKeyExpiry {
		cause = ", because the service may then forget its key"
	}
	command := r.command(offer.Tenant, offer.Command)
	f := newEndWarning("The time for a resubmission ends soon", summary+cause,
		offer.Condition+"resend with the same key, which performs the action if the first request was lost: "+command, command)
	f.Notice.Operation = offer.Operation
	if offer.Condition != "" { // the command would be refused
		f.Remedy = r.command(offer.Tenant, attentionCommand)
	}
	return summary, f
}
