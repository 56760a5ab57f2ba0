package attention

import (
	"slices"

	"github.com/effectd/effectd/events/wire"
)

// addCertificate tells an item's reader if the samples' client certificate cannot be used, because no remedy
// works before it is renewed.
func (b *builder) addCertificate(item *Item, samples []sample) {
	if b.InvalidCertificate == nil {
		return
	}
	for _, x := range samples {
		if x.effect == nil {
			continue
		}
		o := b.state.Operation(x.effect.Operation(), x.effect.Prepared.Binding.OperationVersion)
		if o == nil {
			continue
		}
		fault := b.InvalidCertificate(o.Contract)
		if fault == "" {
			continue
		}
		item.Details = slices.Insert(item.Details, 0, fault+", and nothing is sent with it")
		switch {
		case wire.HeldBy(item.Cause) != wire.HeldByUnreachable:
		case o.Contract.CredentialIdentity != "":
			item.Choices = slices.Insert(item.Choices, 0, choice{Text: "renew the certificate, and the node sends the backlog"})
		default: // the permits are bound to the old certificate
			item.Remedy, item.IsRunnable = retryBacklog(item.Operation).String(), true
			item.Choices = slices.Insert(item.Choices, 0, choice{Text: "after you renew the certificate, send the backlog", Command: item.Remedy})
		}
		return
	}
}
