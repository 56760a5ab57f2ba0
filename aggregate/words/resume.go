package words

import "github.com/effectd/effectd/events/wire"

// ResumeCommand returns the command line that resumes a paused scope.
func ResumeCommand(s wire.PauseScope) string {
	if flag, name := s.Selector(); name != "" {
		return "effectd resume --" + flag + " " + ShellWord(name)
	}
	return "effectd resume"
}
