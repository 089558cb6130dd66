# SPDX-License-Identifier: Apache-2.0
"""The ways in which a step can end early. This module does no I/O."""


class Failure(Exception):
    """The product and the model disagree. The shrinker treats failures with the same @symptom as the same failure."""

    def __init__(self, symptom, detail):
        super().__init__('%s: %s' % (symptom, detail))
        self.symptom = symptom


class NotApplicable(Exception):
    """The step makes no sense in the current state and did nothing. This is what makes any subset of the steps replayable."""


class Refused(Exception):
    """The product refused a call, and the model agrees. The step ends here."""


def require(condition):
    if not condition:
        raise NotApplicable()


def expect(condition, symptom, detail):
    if not condition:
        raise Failure(symptom, detail)
