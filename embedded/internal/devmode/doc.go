// Package devmode does for a developer what an owner otherwise does by hand: it provides a token and
// a task, writes the file of an operation at its first call, and applies files as they are saved.
//
// Invariants:
//
//   - V1: It never writes the policy, and never changes an existing task.
//   - V2: It writes an operation file only if no file, valid or not, and no log entry has that name.
//   - V3: In an existing file, it changes only the version's digits, and only for the kind "caller". At
//     its start, it also hides the arguments that an earlier release has exposed without need.
//   - V4: A call is decided after the edits of its operation's file and of the policy that preceded it
//     have been applied or refused.
package devmode
