package site

// Version is the semantic version of the program.
const Version = "0.11.0"

// Program is the program name and version, as recorded in the log.
const Program = "effectd/" + Version
