apiVersion: v2
name: quoral
description: A Quoral cluster with TLS and CURVE that forms, grows and repairs itself
type: application
version: 0.25.0
appVersion: "0.25.0"
