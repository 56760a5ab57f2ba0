package cli

import (
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/effectd/effectd/embedded/site"
)

// BuildInfo is the build information that the Go toolchain embeds in the binary.
type BuildInfo struct {
	Version  string `json:"version"`
	Module   string `json:"module,omitzero"`   // the Go module's version, if known
	Revision string `json:"revision,omitzero"` // the commit that the binary was built from
	Time     string `json:"time,omitzero"`     // the commit time
	Modified bool   `json:"modified,omitzero"` // whether the working tree had uncommitted changes
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

// NewBuildInfo returns the build information for this binary. The info argument is nil if the
// toolchain did not embed any.
func NewBuildInfo(info *debug.BuildInfo) BuildInfo {
	b := BuildInfo{Version: site.Version, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	if info == nil {
		return b
	}
	if info.Main.Version != "(devel)" {
		b.Module = info.Main.Version
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Revision = s.Value
		case "vcs.time":
			b.Time = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	return b
}

// String formats the build information as a single line. If the commit is unknown, the module
// version is shown instead.
func (b BuildInfo) String() string {
	var from []string
	if b.Revision != "" {
		from = append(from, "commit "+b.Revision)
	} else if b.Module != "" {
		from = append(from, b.Module)
	}
	if b.Time != "" {
		from = append(from, b.Time)
	}
	if b.Modified {
		from = append(from, "modified")
	}
	text := "effectd " + b.Version
	if len(from) > 0 {
		text += " (" + strings.Join(from, ", ") + ")"
	}
	return text + ", " + b.Go + ", " + b.Platform
}
