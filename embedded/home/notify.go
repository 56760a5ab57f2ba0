package home

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// Notification kinds.
const (
	NotifyApproval     = "approval"     // an effect awaits approval
	NotifyUnknown      = "unknown"      // an effect's outcome is unknown
	NotifyRefused      = "refused"      // an effect was refused
	NotifyDistrust     = "distrust"     // the ledger failed a check and is untrusted
	NotifyBudget       = "budget"       // a task has nearly spent its budget
	NotifyPause        = "pause"        // sending was paused
	NotifyContradicted = "contradicted" // evidence contradicts the record of a settled effect
)

// NotifyKinds returns all notification kinds.
func NotifyKinds() []string {
	return []string{NotifyApproval, NotifyUnknown, NotifyRefused, NotifyDistrust, NotifyBudget, NotifyPause, NotifyContradicted}
}

// Notification formats.
const (
	formatJSON  = "json"
	FormatNtfy  = "ntfy"
	FormatSlack = "slack"
)

// NotifyConfig specifies which notifications are sent, and where.
type NotifyConfig struct {
	URL    string   `yaml:"url"`
	Format string   `yaml:"format"`
	On     Names    `yaml:"on"`
	MinAge Duration `yaml:"min_age"`
}

func (n NotifyConfig) validate() (errs []error) {
	if at, err := url.Parse(n.URL); n.URL != "" && (err != nil || at.Scheme != "https" && at.Scheme != "http" || at.Host == "") {
		errs = append(errs, errors.New("notify.url: must be a URL that starts with https:// or http://"))
	}
	if formats := []string{formatJSON, FormatNtfy, FormatSlack}; n.Format != "" && !slices.Contains(formats, n.Format) {
		errs = append(errs, fmt.Errorf("notify.format: must be one of %s", strings.Join(formats, ", ")))
	}
	for _, kind := range n.On.All() {
		if !slices.Contains(NotifyKinds(), kind) {
			errs = append(errs, fmt.Errorf("notify.on: each item must be one of %s", strings.Join(NotifyKinds(), ", ")))
			break
		}
	}
	return errs
}
