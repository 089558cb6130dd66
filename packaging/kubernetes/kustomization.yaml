# SPDX-License-Identifier: Apache-2.0
# Deploy a cluster with `kubectl apply -k packaging/kubernetes`. docs/guide/recipes.md lists the prerequisites.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [meta.yaml, storage.yaml, format.yaml, gateway.yaml]
configMapGenerator:
  - name: tercet
    files: [tercet.conf]
images:
  - name: tercet
    # newName: registry.example.com/tercet
    newTag: "0.5.0" # give every build its own tag: nodes keep using an image that they have pulled
# patches: [{path: chown.yaml, target: {kind: StatefulSet}}] # only for hostPath and NFS volumes; see that file
