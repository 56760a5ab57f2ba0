package audit

import "github.com/effectd/effectd/events"

// describeFormat6Feature names the part of an event that needs log format 6, or returns "".
func describeFormat6Feature(ev *events.Event) string {
	if ev.Type == events.TypeDismissed || ev.Type == events.TypeDenialsDismissed {
		return "a dismissal"
	}
	d, _ := ev.Data.(events.Prepared)
	switch r := d.Binding.Retry; {
	case d.RequestedExpiry != 0:
		return `"requested_expiry"`
	case r == nil:
	case r.Replaces, r.KeyChanges != 0, r.KeyEffectID != "":
		return "a replacement"
	case r.By != "", r.ByUserID != "", r.DelayMS != 0:
		return "a retry by the ledger or an operator"
	}
	return ""
}
