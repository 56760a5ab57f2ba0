package clientconfig

import "regexp"

var (
	// windowsProfilePattern matches a user's own files on a Windows drive, wherever that is mounted.
	windowsProfilePattern = regexp.MustCompile(`(?i)/AppData/(Roaming|Local)/|/[a-z]/Users/[^/]+/\.(claude|codex|config|cursor|gemini|opencode)\b`)
	windowsDrivePattern   = regexp.MustCompile(`(^|/mnt)/[a-z]/`)
	// windowsCommandPattern lacks most names with ".exe", which a client inside WSL can start too.
	windowsCommandPattern = regexp.MustCompile(`(?i)^[a-z]:[\\/]|^(cmd|powershell|wsl|wsl\.exe)$|\.(cmd|bat)$`)
)

func isWSL(getenv func(string) string) bool {
	return getenv("WSL_DISTRO_NAME") != "" || getenv("WSL_INTEROP") != ""
}

// IsForWindows reports whether the entry's client runs on Windows, and so cannot start a Linux program.
func (e *Entry) IsForWindows(getenv func(string) string) bool {
	if windowsProfilePattern.MatchString(followLinks(e.file.Path)) {
		return true
	}
	words := e.Draft().Command()
	return isWSL(getenv) && len(words) > 0 && windowsCommandPattern.MatchString(words[0])
}

// IsOnWindowsDrive reports whether the file is where clients both inside and outside WSL may use it.
func (f *File) IsOnWindowsDrive(getenv func(string) string) bool {
	return isWSL(getenv) && windowsDrivePattern.MatchString(followLinks(f.Path))
}
