package entries

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
)

// codexTransportMembers are the members that guard rewrites in a remote entry, and those that Codex
// rejects beside either a "command" or a "url".
var codexTransportMembers = []string{"command", "args", "cwd", "env", passedMember, "url", "auth", "bearer_token", bearerMember,
	"http_headers", "env_http_headers", "http_headers_helper", "oauth", "oauth_resource", "scopes"}

// unguardedDraft returns an entry without its guard, so that a check has the same result before and
// after a run.
func unguardedDraft(e *clientconfig.Entry) clientconfig.Draft {
	if d := e.Draft(); restore(e, d) == nil {
		return d
	}
	return e.Draft()
}

func definesServer(d clientconfig.Draft) bool {
	return d.Has("command") || slices.ContainsFunc(urlMembers, d.Has)
}

// checkLayers returns an error if guarding the entry could change the server that its client assembles
// from several files (invariant E4).
func (o *Options) checkLayers(e *clientconfig.Entry) error {
	for _, layer := range o.Layers.Of(e) {
		lower, upper := unguardedDraft(layer.Entry), unguardedDraft(e)
		if layer.IsAbove {
			lower, upper = upper, lower
		}
		if err := o.checkPermitted(e, layer); err != nil {
			return err
		}
		if remedy := findSplit(e.Dialect, lower, upper); remedy != "" {
			return fmt.Errorf("its entry is split between this file and %s, which the client merges key by key; %s", layer.Path, remedy)
		}
	}
	return nil
}

// checkPermitted returns an error if the layer is Codex's allowlist, and lacks the guard's program.
func (o *Options) checkPermitted(e *clientconfig.Entry, layer clientconfig.Layer) error {
	program := o.programFor(e, e.Draft())
	if isGuarded(e.Draft()) {
		program = e.Draft().Command()[0]
	}
	if rule := layer.Draft(); rule.Has("identity") && rule.Child("identity").Scalar("command") != program {
		return fmt.Errorf("%s permits only a certain command or URL, so Codex may turn a guard off; ask your administrator to permit the command %s", layer.Path, program)
	}
	return nil
}

// findSplit returns the remedy if two entries share the members that guard rewrites, or else "".
func findSplit(dialect clientconfig.Dialect, lower, upper clientconfig.Draft) (remedy string) {
	const keepOne = "keep the server in one file, or give each file a complete entry with a name of its own"
	isOpencode := dialect == clientconfig.Opencode
	hasCredentials := len(lower.Child("headers").Names())+len(lower.Child("oauth").Names()) > 0 || canHoldSecret(lower.Scalar("url"))
	haveTransport := slices.ContainsFunc(codexTransportMembers, lower.Has) && slices.ContainsFunc(codexTransportMembers, upper.Has)
	hasURL := lower.Has("url") || upper.Has("url")
	lowerHasCommandLine := lower.Has("command") || lower.Has("args")
	switch {
	case isOpencode && hasCredentials && definesServer(upper):
		return keepOne
	case isOpencode: // "command" is one list, and "type" selects between it and "url"
		return ""
	case hasURL && haveTransport:
		return keepOne
	case lowerHasCommandLine && upper.Has("command") != upper.Has("args"):
		return `copy the inherited "command" or "args" so that each file has both, with args = [] if it inherits none`
	}
	return ""
}

// findDefinition returns the layer with the server for which the entry has only settings, if there is one.
func (o *Options) findDefinition(e *clientconfig.Entry) (found clientconfig.Layer, ok bool) {
	if definesServer(e.Draft()) || o.checkLayers(e) != nil {
		return found, false
	}
	for _, layer := range o.Layers.Of(e) {
		if definesServer(layer.Draft()) && !found.IsEdited {
			found, ok = layer, true
		}
	}
	return found, ok
}

// withLayers returns the draft, and those from which it may get settings.
func (o *Options) withLayers(e *clientconfig.Entry, d clientconfig.Draft) []clientconfig.Draft {
	drafts := []clientconfig.Draft{d}
	for _, layer := range o.Layers.Of(e) {
		drafts = append(drafts, layer.Draft())
	}
	return drafts
}

// findLayerWarnings describes how other files affect a guarded entry.
//
// It also warns when a remote entry of Codex, or one of opencode that has headers, becomes a
// command, because an override that was valid for the remote entry then no longer works.
func (o *Options) findLayerWarnings(e *clientconfig.Entry, d clientconfig.Draft) (warnings []string) {
	if err := o.checkLayers(e); err != nil {
		return []string{"the client may not start it as intended, so use --undo on its files: " + err.Error()}
	}
	for _, layer := range o.Layers.Of(e) {
		isLeftUnguarded := !layer.IsEdited && !isGuarded(layer.Draft())
		if layer.IsAbove && isLeftUnguarded && definesServer(layer.Draft()) {
			warnings = append(warnings, "it is not guarded where "+layer.Path+" overrides it; guard that entry too")
		}
	}
	isConverted := !isGuarded(e.Draft()) && len(findURLFlags(d)) > 0
	hasCredentials := valueOf(d, "--header-env") != ""
	switch {
	case isConverted && e.Dialect == clientconfig.Codex:
		warnings = append(warnings, `it becomes a command, so Codex will not start where a project or another file sets a "url" or headers `+
			"for the same name; rename that entry, or use --undo")
	case isConverted && e.Dialect == clientconfig.Opencode && hasCredentials:
		warnings = append(warnings, `it becomes a command, so a project that overrides its "url" no longer inherits its headers`)
	}
	return warnings
}

// ListUnguarded returns the names of the servers that a file starts or connects to without a guard.
func ListUnguarded(f *clientconfig.File) (names []string) {
	for _, e := range f.Entries {
		if definesServer(e.Draft()) && !isGuarded(e.Draft()) {
			names = append(names, e.Name)
		}
	}
	return names
}
