package monitor

import (
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
)

// The kinds of a [Certificate].
const (
	ServedChain       = "certificate_chain"  // follows the certificate that the node serves
	ClientCertificate = "client_certificate" // is presented to a service
	NATSCertificate   = "nats_certificate"   // is presented to the NATS servers
	NATSJWT           = "nats_jwt"           // is presented to NATS servers in operator mode
)

// A Certificate is a credential that this node serves or presents, or a member of its chain.
type Certificate struct {
	Kind                string
	Source              string // the name of its secret or file
	Issuer              string // its own name, if it is an issuer in a chain
	NotBefore, NotAfter time.Time
	// These fields are set for a [ClientCertificate].
	KeySecret string
	Contracts []*operation.Contract // the versions that present it
	IsSpare   bool                  // it is an issuer without which the certificate verifies
}

// maxValidity excludes the dates that stand for "never", which an instant cannot hold.
const maxValidity = 100 * 365 * day

func (v *View) certificateEnds() (all []end) {
	add := func(e end, notAfter time.Time) {
		if left := notAfter.Sub(v.wallTime(v.Now)); left < maxValidity {
			e.at = v.Now.Add(left)
			all = append(all, e)
		}
	}
	if !v.Certificate.IsZero() {
		add(end{kind: "certificate", notice: maxNotice, describe: v.describeServedCertificate}, v.Certificate)
	}
	for _, c := range v.Certificates {
		notice := noticeFor(c.NotAfter.Sub(c.NotBefore))
		if c.Kind == ServedChain {
			notice = maxNotice
		}
		if v.isPremature(c) { // the warning is due now
			notice = c.NotAfter.Sub(v.wallTime(v.Now))
		}
		add(end{kind: c.Kind, name: c.Source, notice: notice, describe: func() (string, *Finding) { return v.describeCertificate(c) }}, c.NotAfter)
	}
	return all
}

func (v *View) hasExpired(notAfter time.Time) bool { return !notAfter.After(v.wallTime(v.Now)) }

// isPremature reports whether c is a spare issuer that is not valid yet, which no blocked send reveals.
func (v *View) isPremature(c Certificate) bool {
	return c.IsSpare && c.NotBefore.After(v.wallTime(v.Now))
}

func (v *View) describeExpiry(notAfter time.Time) string {
	if v.hasExpired(notAfter) {
		return " expired at " + formatTime(notAfter)
	}
	return " expires at " + formatTime(notAfter)
}

func (v *View) describeServedCertificate() (string, *Finding) {
	f := &Finding{Alert: "EffectdCertificateEnds", Warning: true, IsPlain: true}
	if v.hasExpired(v.Certificate) {
		f = &Finding{Alert: "EffectdCertificateEnded", Unready: true, IsPlain: true}
	}
	summary := "this node's certificate" + v.describeExpiry(v.Certificate)
	f.setMessage(summary, "renew it, and replace its files, which the node then loads automatically")
	return summary, f
}

func (v *View) describeCertificate(c Certificate) (string, *Finding) {
	action := "renew it"
	if c.Issuer != "" {
		action = "renew it, or remove it if no peer needs it"
	}
	title, advice := "A client certificate expires soon", action+", and replace the files, which the node then loads automatically"
	var subject, consequence string
	switch c.Kind {
	case ServedChain:
		title = "A node's certificate expires soon"
		subject, consequence = "this node's certificate", "clients that need this issuer cannot connect"
	case NATSCertificate:
		subject, consequence = "the client certificate for NATS in "+c.Source, "the node cannot open connections to the NATS servers"
		if c.Issuer != "" {
			consequence = "NATS servers that need this issuer refuse the node's connections"
		}
	case NATSJWT:
		title, advice = "A node's JWT expires soon", "issue it again with nsc, and replace the file, which the node then loads automatically"
		subject, consequence = "a JWT for NATS in "+c.Source, "the NATS servers disconnect the node"
	default:
		subject, consequence = "the client certificate in secret "+c.Source, "no request that needs it is sent for "+listOperations(c.Contracts)
		advice = v.adviseOnClientCertificate(c, action)
	}
	if c.Issuer != "" {
		subject = "the issuer " + words.ShellWord(c.Issuer) + " in the chain of " + subject
	}
	summary := subject + v.describeExpiry(c.NotAfter)
	if v.isPremature(c) {
		summary = subject + " is not valid before " + formatTime(c.NotBefore)
	}
	if c.IsSpare {
		summary += ", but the certificate verifies without it"
		return summary, newEndWarning("A client certificate has an issuer to renew or remove",
			summary+", so requests continue, and only a service that needs this issuer refuses them", advice, "")
	}
	return summary, newEndWarning(title, summary+", and from then on "+consequence, advice, "")
}

// maxNamedOperations limits a message, because hundreds of operations can share a certificate.
const maxNamedOperations = 3

func listOperations(all []*operation.Contract) string {
	var names []string
	isListed := map[events.OperationName]bool{}
	for _, c := range all {
		if !isListed[c.Name] {
			isListed[c.Name], names = true, append(names, string(c.Name))
		}
	}
	switch more := len(names) - maxNamedOperations; {
	case len(names) == 1:
		return "operation " + names[0]
	case more > 0:
		return "operations " + strings.Join(names[:maxNamedOperations], ", ") + " and " + words.Number(int64(more)) + " more"
	}
	return "operations " + strings.Join(names, ", ")
}

func (v *View) adviseOnClientCertificate(c Certificate, action string) string {
	var newest, bound []*operation.Contract
	for _, contract := range c.Contracts {
		if o := v.State.Operation(contract.Name, 0); o == nil || o.Contract.Version != contract.Version {
			continue
		}
		newest = append(newest, contract)
		if contract.CredentialIdentity == "" {
			bound = append(bound, contract)
		}
	}
	consequence := "waiting effects then end unsent as credential_changed, and " + attentionCommand.String() + " shows how to retry them"
	advice := action + ", and replace the secrets " + c.Source + " and " + c.KeySecret
	switch {
	case len(newest) == 0:
		return "only older versions use it, so retire them, or " + advice + "; without credential_identity, " + consequence
	case len(bound) == 0:
		return advice + "; the permits of versions with credential_identity stay valid"
	}
	advice += ". Permits are bound to the old values, so " + consequence
	register := "register a new version of " + listOperations(bound) + " with credential_identity"
	if v.hasExpired(c.NotAfter) && !c.IsSpare { // the earlier effects can no longer finish
		return advice + ". To avoid that at the next renewal, " + register
	}
	return advice + ". To avoid that, first " + register + ", and let the earlier effects finish"
}
