package home

import (
	"os"
	"path/filepath"
)

// A Launch is the part of a node's setup that effectd.yaml lacks. The keyring stores it, so that a
// restore can start a node as the lost one was started. It has no secret, and omits defaults.
type Launch struct {
	Config string `json:"config,omitzero"` // see [Home.ConfigName]
	// Anchor is the anchor's directory, if that is outside the data directory.
	Anchor    string `json:"anchor,omitzero"`
	Listen    string `json:"listen,omitzero"`
	Console   string `json:"console,omitzero"` // an address, or "off"
	API       string `json:"api,omitzero"`
	Metrics   string `json:"metrics,omitzero"`
	LogFormat string `json:"log_format,omitzero"`
	Watch     bool   `json:"watch,omitzero"`
	// Backup is the location that overrides the `backup` setting.
	Backup string `json:"backup,omitzero"`
	// External is set if the log was on external servers, whose URLs may contain passwords.
	External bool `json:"external,omitzero"`
}

// RestoreReportFile returns the path of the file in which a restore keeps its result. It exists until
// the log has the owner's confirmation.
func (h *Home) RestoreReportFile() string { return filepath.Join(h.dir, "restore-report.json") }

// RemoveRestoreReport ignores errors, because the file only selects the steps that commands print.
func (h *Home) RemoveRestoreReport() { _ = os.Remove(h.RestoreReportFile()) }
