package monitor

import (
	"regexp"
	"strings"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// tenantCommandPattern matches a quoted value, or a command that acts on its user's tenant.
var tenantCommandPattern = regexp.MustCompile(`\B'[^'\n]*'(?:\\''[^'\n]*')*\B|\beffectd (?:acknowledge|attention|correct|denials|dismiss|` +
	`ledger (?:status|usage)|list|pending|reconcile|resume|retry|revoke|settle|submit|task (?:amend|close|open))\b`)

// SelectTenant adds --as to the commands in a text for the ledger's owner, whose commands otherwise act
// on the default tenant.
func SelectTenant(tenant events.Tenant, text string) string {
	if tenant == "" || tenant == home.DefaultTenant {
		return text
	}
	return tenantCommandPattern.ReplaceAllStringFunc(text, func(match string) string {
		role := events.RoleOperator
		switch {
		case strings.HasPrefix(match, "'"):
			return match
		case match == "effectd pending":
			role = events.RoleApprover
		case match == "effectd submit":
			role = events.RoleProducer
		}
		return match + " --as " + string(tenant) + "/" + string(role)
	})
}

// selectTenant applies [SelectTenant] to each text of the finding.
func (f *Finding) selectTenant() {
	f.Message, f.Remedy = SelectTenant(f.Tenant, f.Message), SelectTenant(f.Tenant, f.Remedy)
	if f.Notice != nil {
		notice := *f.Notice
		notice.Text = SelectTenant(f.Tenant, notice.Text)
		f.Notice = &notice
	}
}
