// Package root assembles the families of commands into one command line, parses the arguments and
// runs the selected command. It also has the commands that describe the program, such as man and
// completion.
package root
