package rulesync

import (
	"errors"
	"os"
	"regexp"
	"strings"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// limitsBlock matches the key "limits" up to its first member, and captures the member's indentation.
var limitsBlock = regexp.MustCompile(`(?m)^limits:(?:[ \t\r]*(?:#.*)?\n)+( +)`)

// AddServiceProfile writes the profile "service" to an effectd.yaml in the data directory, unless the
// file names a profile.
func AddServiceProfile(h *home.Home) error {
	c, err := h.LoadConfig()
	c = c.WithDefaultLimits(events.Limits{})
	wanted := c.WithDefaultProfile(home.ProfileService).Limits
	if err != nil || h.HasOwnConfigDir() || c.Limits == wanted {
		return err
	}
	saved, err := home.ReadText(h.ConfigFile())
	if err != nil {
		return err
	}
	for _, text := range []string{
		limitsBlock.ReplaceAllString(string(saved), "${0}profile: service\n${1}"),
		strings.Replace(string(saved), "limits: {", "limits: {profile: service, ", 1),
		string(saved) + "\nlimits:\n  profile: service\n",
	} {
		if edited, err := home.ParseConfig(h.ConfigFile(), []byte(text)); err == nil && edited.Limits == wanted {
			return atomicfile.Write(h.ConfigFile(), []byte(text), 0o600)
		}
	}
	return errors.New("the file's layout cannot be edited")
}

// nameProfile writes the log's profile to effectd.yaml where it can. Version 0.8.0 ignores
// default-limits.json, and would otherwise load the profile "local". This version loads the same limits
// with or without the edit, so a failure is ignored.
func (r *Review) nameProfile() {
	file := r.home.ConfigFile()
	info, err := os.Stat(file)
	isEditable := err == nil && info.Mode()&0o200 != 0 && r.canEdit(file)
	// On a node that has fetched its rules, a file without limits is not loaded, and must stay so.
	isLoaded := r.settings.NamesLimits() || !r.home.IsFetched()
	if isEditable && isLoaded && r.state.Head().Limits.Profile == home.ProfileService {
		_ = AddServiceProfile(r.home)
	}
}
