"""The manual's page of differences from Kafka is that of the list which the differential test checks."""

import unittest

from differential import page


class Page(unittest.TestCase):
    def test_the_page_is_current(self):
        self.assertEqual(page.PAGE.read_text(), page.text(), "run scripts/test/differential.sh --page")


if __name__ == "__main__":
    unittest.main()
