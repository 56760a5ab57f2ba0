apiVersion: v2
name: effectd
description: A gateway for actions that cannot be undone
version: 0.11.0
appVersion: 0.11.0
