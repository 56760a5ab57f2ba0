package notify

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestCommandsOfItemSelectItsTenant(t *testing.T) {
	item := wire.AttentionItem{Message: "effectd pending; effectd revoke --resource 'effectd list'", Remedy: "effectd retry --cause failed"}
	for tenant, want := range map[events.Tenant]string{
		"main": item.Message + ". Run: " + item.Remedy,
		"acme": "effectd pending --as acme/approver; effectd revoke --as acme/operator --resource 'effectd list'. " +
			"Run: effectd retry --as acme/operator --cause failed",
	} {
		if got := describeItem(attention.Item{Tenant: tenant, AttentionItem: item}); !strings.HasSuffix(got, want) {
			t.Errorf("text in tenant %s = %q, want it to end with %q", tenant, got, want)
		}
	}
}
