package words

import (
	"time"

	"github.com/effectd/effectd/events/wire"
)

// NextQuery describes the wait for a query that can settle an unknown effect, or returns "" if there is none.
// The time in o must be that of the wall clock.
func NextQuery(o wire.QueryOutlook) string {
	at := o.At.Time().Add(time.Second - 1).Format(time.RFC3339)
	restart := "start or restart the node " + o.Node + ", because a query proves no absence while its process may still be sending"
	switch {
	case o.Running:
		return "wait for the reconciliation attempt that is running"
	case o.Automatic && o.Node != "" && o.At != 0:
		return restart + "; the next automatic query is due at " + at
	case o.Automatic && o.Node != "":
		return restart + "; the last automatic query waits for that"
	case o.Automatic:
		return "wait for the automatic query at " + at
	case o.Node != "":
		return restart
	case o.At != 0:
		return "the action can still appear, so a query that does not find it is early until " + at
	}
	return ""
}
