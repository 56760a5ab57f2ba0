package home

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
)

// Notification kinds.
const (
	NotifyApproval     = "approval"     // an effect awaits approval
	NotifyUnknown      = "unknown"      // an effect's outcome is unknown
	NotifyRefused      = "refused"      // an effect was refused
	NotifyDistrust     = "distrust"     // the ledger failed a check and is untrusted
	NotifyBudget       = "budget"       // a task has nearly spent its budget, expires soon or refuses requests
	NotifyPause        = "pause"        // sending was paused
	NotifyContradicted = "contradicted" // evidence contradicts the record of a settled effect
	NotifyUnsent       = "unsent"       // an approved effect was not sent
	NotifyDropped      = "dropped"      // steps expired, or were not retried
	NotifyAttention    = "attention"    // an item or a finding that no other subscribed kind reports
)

// NotifyKinds returns all notification kinds.
func NotifyKinds() []string {
	return []string{NotifyApproval, NotifyUnknown, NotifyRefused, NotifyDistrust, NotifyBudget, NotifyPause, NotifyContradicted, NotifyUnsent, NotifyDropped, NotifyAttention}
}

// Notification formats.
const (
	formatJSON  = "json"
	FormatNtfy  = "ntfy"
	FormatSlack = "slack"
)

// NotifyConfig specifies which notifications are sent to one receiver. If the file has a list, it
// describes the first receiver, and [NotifyConfig.Receivers] returns all of them.
type NotifyConfig struct {
	// URL is the webhook that receives notifications.
	// Values: `http` or `https` URL.
	URL string `yaml:"url"`
	// Format is the message format.
	// Values: `json`, `ntfy` or `slack`.
	Format string `yaml:"format"`
	// On lists the kinds of events to report. See docs/operations/monitoring.md#notifications.
	// Values: list of kinds.
	// Default: all.
	On Names `yaml:"on"`
	// MinAge is how long an effect must have waited before it is reported.
	// Values: duration, 1ms to 8760h.
	// Default: no delay.
	MinAge Duration `yaml:"min_age"`
	// Groups limits the receiver to the approvals of these groups. See
	// docs/operations/monitoring.md#several-receivers.
	// Values: list of `TENANT/GROUP`.
	Groups Names `yaml:"groups"`
	// Details adds an effect's amount and resource to the messages.
	Details bool `yaml:"details"`

	next *NotifyConfig // the rest of the list; a pointer keeps NotifyConfig comparable
}

// notifyFields is a [NotifyConfig] that the YAML library decodes as a plain mapping.
type notifyFields NotifyConfig

// UnmarshalYAML accepts one receiver or a list of them.
func (n *NotifyConfig) UnmarshalYAML(decode func(any) error) error {
	var written any
	if err := decode(&written); err != nil {
		return err
	}
	var err error
	all := make([]notifyFields, 1)
	items, isList := written.([]any)
	if isList {
		err = decode(&all)
	} else {
		items, err = []any{written}, decode(&all[0])
	}
	if err != nil || len(all) != len(items) {
		return err
	}
	var rest *NotifyConfig
	for i, r := range slices.Backward(all) {
		keys, _ := items[i].(map[string]any)
		// Without its groups, a receiver would get the notifications of every tenant.
		if _, isNamed := keys["groups"]; isNamed && len(r.Groups.All()) == 0 {
			return errors.New("notify.groups is empty; name a group, such as main/finance, or remove the key")
		}
		if r.URL == "" && isList {
			return fmt.Errorf("notify: receiver %d has no url", i+1)
		}
		r.next = rest
		rest = new(NotifyConfig(r))
	}
	if rest != nil {
		*n = *rest
	}
	return nil
}

// Receivers returns the configured receivers, with their defaults.
func (n NotifyConfig) Receivers() (all []NotifyConfig) {
	for r := &n; r != nil; r = r.next {
		if r.URL != "" {
			one := r.withDefaults()
			one.next = nil
			all = append(all, one)
		}
	}
	return all
}

func (n NotifyConfig) withDefaults() NotifyConfig {
	setDefault(&n.Format, formatJSON)
	setDefault(&n.On, Names(strings.Join(NotifyKinds(), " ")))
	return n
}

func (n NotifyConfig) validate() (errs []error) {
	for i, r := 1, &n; r != nil; i, r = i+1, r.next {
		for _, err := range r.validateReceiver() {
			if n.next != nil {
				err = fmt.Errorf("%w (receiver %d)", err, i)
			}
			errs = append(errs, err)
		}
	}
	return errs
}

func (n NotifyConfig) validateReceiver() (errs []error) {
	if at, err := url.Parse(n.URL); n.URL != "" && (err != nil || at.Scheme != "https" && at.Scheme != "http" || at.Host == "") {
		errs = append(errs, errors.New("notify.url: must be a URL that starts with https:// or http://"))
	}
	if formats := []string{formatJSON, FormatNtfy, FormatSlack}; n.Format != "" && !slices.Contains(formats, n.Format) {
		errs = append(errs, fmt.Errorf("notify.format: must be one of %s", strings.Join(formats, ", ")))
	}
	kinds := n.withDefaults().On.All()
	if slices.ContainsFunc(kinds, func(kind string) bool { return !slices.Contains(NotifyKinds(), kind) }) {
		errs = append(errs, fmt.Errorf("notify.on: each item must be one of %s", strings.Join(NotifyKinds(), ", ")))
	}
	if age := time.Duration(n.MinAge); age != 0 && (age < time.Millisecond || age > 365*24*time.Hour) {
		errs = append(errs, errors.New("notify.min_age: must be between 1ms and 365d"))
	}
	for _, name := range n.Groups.All() {
		if tenant, group, _ := strings.Cut(name, "/"); !events.ValidToken(tenant) || !events.ValidToken(group) {
			errs = append(errs, fmt.Errorf("notify.groups: %q must be written as TENANT/GROUP, such as main/finance", name))
		}
	}
	if n.Groups != "" && !slices.Contains(kinds, NotifyApproval) && !slices.Contains(kinds, NotifyUnsent) {
		errs = append(errs, errors.New("notify.on: a receiver with \"groups\" gets only approval and unsent, so the list must have one of them"))
	}
	return errs
}
