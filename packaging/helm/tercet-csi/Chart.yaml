# SPDX-License-Identifier: Apache-2.0
apiVersion: v2
name: tercet-csi
description: ReadWriteMany volumes, snapshots and clones on an existing Tercet cluster
type: application
version: 0.5.0
appVersion: "0.5.0"
keywords: [csi, storage, filesystem]
