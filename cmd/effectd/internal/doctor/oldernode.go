package doctor

import (
	"strings"

	"github.com/effectd/effectd/events"
)

// The functions in this file read the text of nodes before 0.8.0, whose replies lack the fields.

func adviceOfOlderLine(line string) string {
	for _, start := range []string{"the service may already have recovered", "to close the alarm", "check what its service did", "to recreate it"} {
		if _, rest, found := strings.Cut(line, "; "+start); found {
			return start + rest
		}
	}
	return ""
}

func tenantOfOlderLine(line string) events.Tenant {
	rest, hasTenant := strings.CutPrefix(line, "in tenant ")
	if !hasTenant {
		return ""
	}
	name, _, _ := strings.Cut(rest, ", ")
	return events.Tenant(name)
}

func isOlderArchiveDamage(reason string) bool {
	return strings.Contains(reason, "from a copy of the archive")
}
