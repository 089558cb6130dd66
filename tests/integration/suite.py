# SPDX-License-Identifier: Apache-2.0
"""Makes the shared modules importable. Every subject's directory has a symbolic link to this module."""
import os, sys

TOP = os.path.dirname(os.path.realpath(__file__))
sys.path.insert(1, TOP)
